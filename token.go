package pawl

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// A Token is a fencing token, which identifies one acquisition of one lock. Send it to the
// resource that the lock protects, as text or in a context. The guards in package fence
// reject a token if they have seen a later one.
type Token struct {
	Key    string // the lock name
	Shared bool   // the holder is not exclusive: it is a reader, or one holder of a semaphore
	Number uint64 // increases with each grant; 0 if the store has no tokens
}

// Shared reports whether others can hold the key together with l, so that its tokens are shared ones.
func (l *Lock) Shared() bool { return !l.exclusive() }

// String formats t as the lock name, x for exclusive or s for shared, and the number:
//
//	deploy:x:1795961589956265
//
// The name is not escaped. To find which of two tokens is later, use [Token.Compare]
// instead of comparing strings.
func (t Token) String() string {
	mode := ":x:"
	if t.Shared {
		mode = ":s:"
	}
	return t.Key + mode + strconv.FormatUint(t.Number, 10)
}

// ParseToken is the inverse of [Token.String]. If text is not a valid token, it returns a
// [*FieldError].
func ParseToken(text string) (Token, error) {
	bad := func(why string) (Token, error) {
		return Token{}, &FieldError{Field: "Token", Why: fmt.Sprintf("%.80q %s: the format is NAME:MODE:NUMBER, as in deploy:x:17", text, why)}
	}
	// Split from the end, because the name may contain colons.
	head, digits, found := cutLast(text)
	key, mode, both := cutLast(head)
	if !found || !both {
		return bad("has too few colons")
	}
	if mode != "x" && mode != "s" {
		return bad("has a mode other than x or s")
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || strconv.FormatUint(number, 10) != digits { // accept only the canonical form, without leading zeros
		return bad("does not end with a number")
	}
	t := Token{Key: strings.Clone(key), Shared: mode == "s", Number: number}
	return t, t.Validate()
}

// Validate returns a [*FieldError] if a guard can't use t. A usable token has a valid lock
// name and a number that a store could have granted, from 1 to 2^53-1. Guards call Validate
// first.
func (t Token) Validate() error {
	if err := driver.ValidateKey(t.Key); err != nil {
		return err
	}
	switch {
	case t.Number == 0:
		return &FieldError{Field: "Number", Why: fmt.Sprintf("of the token of %.80q is 0: its store has no fencing tokens", t.Key)}
	case t.Number > driver.MaxToken: // a guard that recorded this number would reject every real token from then on
		return &FieldError{Field: "Number", Why: fmt.Sprintf("of the token of %.80q is %d: no store grants more than %d", t.Key, t.Number, uint64(driver.MaxToken))}
	}
	return nil
}

// Compare returns -1 if t was granted before u, 0 if they come from the same grant, and 1
// if t was granted after u. Tokens from different locks are unordered, and comparing them
// returns a [*FieldError].
func (t Token) Compare(u Token) (int, error) {
	if t.Key != u.Key {
		return 0, &FieldError{Field: "Key", Why: fmt.Sprintf("differs (%.80q and %.80q): tokens of different locks can't be compared", t.Key, u.Key)}
	}
	return cmp.Compare(t.Number, u.Number), nil
}

type tokenKey struct{}

// ContextWithToken returns a context that carries t. Use it if another process holds the
// lease, and you only have its token.
func ContextWithToken(ctx context.Context, t Token) context.Context {
	t.Key = strings.Clone(t.Key)
	return context.WithValue(ctx, tokenKey{}, t)
}

// TokenFromContext returns the token that ctx carries, from the innermost lease or
// [ContextWithToken], so that code deep in a call chain can pass it to a guard. It does not
// check whether the lease is still held: rejecting stale tokens is the guard's job. Under a
// [MultiLease] with several keys it returns false, because the token would be ambiguous.
func TokenFromContext(ctx context.Context) (Token, bool) {
	t, ok := ctx.Value(tokenKey{}).(Token)
	return t, ok
}

// cutLast splits s at its last colon.
func cutLast(s string) (before, after string, found bool) {
	i := strings.LastIndexByte(s, ':')
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+1:], true
}
