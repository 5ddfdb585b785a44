package s3api

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// List returns one page of object names. It lists the names that begin with the argument start, and
// contain no slash after that part. For the first page, pass an empty token. The second result is the
// token for the following page, and is empty on the last page.
func (b *Bucket) List(ctx context.Context, start, token string) (names []string, next string, err error) {
	query := "/?delimiter=%2F&list-type=2&prefix=" + escape(b.Prefix+start)
	if token != "" {
		query += "&continuation-token=" + escape(token)
	}
	a, err := b.send(ctx, http.MethodGet, query)
	if err != nil {
		return nil, "", err
	}
	var page struct {
		XMLName xml.Name `xml:"ListBucketResult"`
		Names   []string `xml:"Contents>Key"`
		More    bool     `xml:"IsTruncated"`
		Next    string   `xml:"NextContinuationToken"`
	}
	if a.Status != http.StatusOK || xml.Unmarshal(a.Body, &page) != nil {
		return nil, "", b.explain(a, ListBucket, "")
	}
	b.answered.Store(true)
	for _, name := range page.Names {
		rest, ok := strings.CutPrefix(name, b.Prefix+start)
		if !ok {
			return nil, "", fmt.Errorf("the server lists %q, which does not begin with %q", name, b.Prefix+start)
		}
		if !strings.Contains(rest, "/") {
			names = append(names, start+rest)
		}
	}
	switch {
	case !page.More:
		return names, "", nil
	case page.Next == "" || page.Next == token:
		return nil, "", errors.New("the server truncated a listing without a new continuation token: it must support ListObjectsV2")
	}
	return names, page.Next, nil
}
