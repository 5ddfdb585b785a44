package opening

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawlock/pawl/storeurl"
)

// A Read parses a URL parameter's value into u. Its error message must continue the phrase "the
// parameter …".
type Read = func(u *storeurl.URL, value string) error

// ErrConflict means that two parts of a URL contradict each other.
var ErrConflict = errors.New("contradicts another part of the URL: leave one out")

// Certificates returns the URL parameters that name TLS files: ca, cert and key.
func Certificates() []storeurl.Parameter {
	return []storeurl.Parameter{
		{Name: "ca", Form: "ca=file", Help: "TLS: trusted CA certificates, in PEM (default the system's)", Read: CA},
		{Name: "cert", Form: "cert=file, key=file", Help: "TLS: the client certificate and key, in PEM", Read: Cert},
		{Name: "key", Read: Key},
	}
}

// TLS returns the parameters of [Certificates], plus the parameter insecure.
func TLS() []storeurl.Parameter {
	return append(Certificates(), storeurl.Parameter{Name: "insecure", Form: "insecure=true", Help: "TLS: trust any server", Read: Insecure})
}

// CA is the [Read] for the path of the file with the trusted CA certificates.
func CA(u *storeurl.URL, value string) error { return once(&u.TLS.CA, value) }

// Cert is the [Read] for the path of the client's certificate.
func Cert(u *storeurl.URL, value string) error { return once(&u.TLS.Cert, value) }

// Key is the [Read] for the path of the client's private key.
func Key(u *storeurl.URL, value string) error { return once(&u.TLS.Key, value) }

func once(to *string, value string) error {
	if *to != "" && *to != value {
		return ErrConflict
	}
	*to = value
	return nil
}

// Insecure is the [Read] for the boolean that turns off verification of the server's certificate.
func Insecure(u *storeurl.URL, value string) (err error) {
	if u.TLS.Insecure, err = strconv.ParseBool(value); err != nil {
		return errors.New("must be true or false")
	}
	return nil
}

// Login returns the URL parameters user and password.
func Login() []storeurl.Parameter {
	return []storeurl.Parameter{
		{Name: "user", Read: func(u *storeurl.URL, value string) error {
			u.User = value
			return nil
		}},
		{Name: "password", Secret: true, Read: func(u *storeurl.URL, value string) error {
			u.Password, u.HasPassword = value, true
			return nil
		}},
	}
}

// Names returns one URL parameter for each space-separated word in the string names. The function read
// parses the values of all of them.
func Names(names string, read Read) (list []storeurl.Parameter) {
	for name := range strings.FieldsSeq(names) {
		list = append(list, storeurl.Parameter{Name: name, Read: read})
	}
	return list
}

// Ignore is a [Read] that discards the value. Use it for other clients' settings that affect neither
// locks nor TLS.
func Ignore(*storeurl.URL, string) error { return nil }

// As returns a [Read] that stores the value as that of the parameter with the given name.
// The Read fails if that parameter already has a different value.
func As(name string) Read {
	return func(u *storeurl.URL, value string) error {
		if had := u.Get(name); had != "" && had != value {
			return ErrConflict
		}
		u.Set(name, value)
		return nil
	}
}

// Choice returns a [Read] for a parameter with a fixed set of values: the keys of the map meanings. The
// Read looks the value up in that map, ignoring case, and passes the result to the function read.
func Choice(read Read, meanings map[string]string) Read {
	return func(u *storeurl.URL, value string) error {
		meaning, ok := meanings[strings.ToLower(value)]
		if !ok {
			return fmt.Errorf("is not one of %s", strings.Join(slices.Sorted(maps.Keys(meanings)), ", "))
		}
		return read(u, meaning)
	}
}

// DurationParameter returns a parameter whose value is a positive duration.
func DurationParameter(name, example, help string) storeurl.Parameter {
	return storeurl.Parameter{Name: name, Form: name + "=" + example, Help: help, Read: func(u *storeurl.URL, value string) error {
		d, err := time.ParseDuration(value)
		if err != nil {
			return fmt.Errorf("is not a duration such as %s", example)
		}
		if d <= 0 {
			return fmt.Errorf("must be greater than 0: write a duration such as %s, or omit the parameter", example)
		}
		u.Set(name, d.String())
		return nil
	}}
}

// Duration returns the value of a parameter that [DurationParameter] has parsed, or 0 if it is not set.
func Duration(u *storeurl.URL, name string) time.Duration {
	d, _ := time.ParseDuration(u.Get(name))
	return d
}

// Number returns the value of an integer parameter, or 0 if it is not set.
func Number(u *storeurl.URL, name string) int {
	n, _ := strconv.Atoi(u.Get(name))
	return n
}
