package fence

import (
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/pawlock/pawl"
)

// MaxResource is the maximum length of a resource name in bytes, chosen to fit in an index
// in every database.
const MaxResource = 512

// A Mark is a guard's record of a resource: the lock that protects it, and the highest
// token numbers seen. You need it only to implement a guard. The zero Mark describes a
// resource that has seen no token.
type Mark struct {
	Key       string // the lock name
	Exclusive uint64 // the highest token number from an exclusive holder
	Shared    uint64 // the highest token number from a shared holder
}

// Raise returns m updated with t. If t must be rejected, it returns a [*StaleError] or
// [*OtherLockError] for the given resource. Raise copies the resource name and the token's key,
// because a web framework may reuse the memory behind those strings.
func (m Mark) Raise(resource string, t pawl.Token) (Mark, error) {
	resource, t.Key = strings.Clone(resource), strings.Clone(t.Key)
	switch {
	case m.Key == "":
		m.Key = t.Key
	case m.Key != t.Key:
		return m, &OtherLockError{Resource: resource, Token: t, Key: m.Key}
	}
	switch {
	case t.Number < m.Exclusive:
		return m, &StaleError{Resource: resource, Token: t, Highest: pawl.Token{Key: m.Key, Number: m.Exclusive}}
	case t.Shared: // shared holders don't fence each other, so t is not compared with m.Shared
		m.Shared = max(m.Shared, t.Number)
	case t.Number < m.Shared:
		return m, &StaleError{Resource: resource, Token: t, Highest: pawl.Token{Key: m.Key, Shared: true, Number: m.Shared}}
	default:
		m.Exclusive = t.Number
	}
	return m, nil
}

// Enter is for guard implementations: call it at the start of g's [Guard.Do], and pass the context
// that it returns to the write function. It returns a [*pawl.FieldError] for invalid input, the
// context's cause if ctx is done, and [ErrNested] for a nested Do.
func Enter(ctx context.Context, g Guard, resource string, token pawl.Token) (context.Context, error) {
	if err := Validate(resource, token); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	in := inside{g, strings.Clone(resource)}
	if ctx.Value(in) != nil {
		return nil, fmt.Errorf("%w: %q", ErrNested, resource)
	}
	return context.WithValue(ctx, in, true), nil
}

// inside is a context key. It marks the context of a write to resource through guard, so that Enter
// can detect a nested Do.
type inside struct {
	guard    Guard
	resource string
}

// Validate returns a [*pawl.FieldError] if resource or token is invalid. So that every
// guard can store it unchanged, a resource name must be 1 to [MaxResource] bytes of UTF-8
// without NUL. For tokens, see [pawl.Token.Validate].
func Validate(resource string, token pawl.Token) error {
	switch {
	case resource == "":
		return &pawl.FieldError{Field: "Resource", Why: "is empty: name what the lock protects"}
	case len(resource) > MaxResource:
		return &pawl.FieldError{Field: "Resource", Why: fmt.Sprintf("has %d bytes: at most %d are allowed", len(resource), MaxResource)}
	case !utf8.ValidString(resource) || strings.Contains(resource, "\x00"):
		return &pawl.FieldError{Field: "Resource", Why: fmt.Sprintf("%q is not valid UTF-8, or contains a NUL character", resource)}
	}
	return token.Validate()
}
