package s3api

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxPrefix is the maximum length of a prefix. It leaves room for pawl's object names within the 1,024
// bytes that S3 allows.
const maxPrefix = 700

// CleanPrefix returns the canonical form of a prefix, in which each segment is followed by one slash.
// "a/b", "/a/b/" and "a//b" therefore name the same locks.
func CleanPrefix(prefix string) (string, error) {
	if !utf8.ValidString(prefix) || strings.ContainsFunc(prefix, unicode.IsControl) {
		return "", errors.New("the prefix contains a control character or invalid UTF-8: remove that character")
	}
	var clean strings.Builder
	for part := range strings.SplitSeq(prefix, "/") {
		switch part {
		case "", ".":
		case "..": // reject it, because some servers and proxies resolve it, and others don't
			return "", errors.New(`the prefix contains the segment "..": write the full path from the root of the bucket`)
		default:
			clean.WriteString(part + "/")
		}
	}
	if clean.Len() > maxPrefix {
		return "", fmt.Errorf("the prefix is longer than the limit of %d bytes: shorten it", maxPrefix)
	}
	return clean.String(), nil
}

// CleanURL returns the canonical form of a server's or a bucket's URL. Its error messages have no
// subject, so that the caller can prepend one, such as "the URL". They quote no part of the URL.
func CleanURL(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSpace(text))
	switch {
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return nil, errors.New("is not of the form https://host[:port] or http://host[:port]")
	case u.User != nil:
		return nil, errors.New("contains a user or a password: give the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	case u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("contains a ? or a #: remove that part")
	}
	host := strings.TrimSuffix(strings.ToLower(u.Host), map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	return &url.URL{Scheme: u.Scheme, Host: host, Path: strings.TrimRight(u.Path, "/")}, nil
}

// escape percent-encodes s as AWS signatures require: everything but letters, digits and -._~ is
// escaped.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
