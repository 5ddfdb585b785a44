package driver

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// Validate returns a [*FieldError] for the first field of c that a backend with the
// traits t can't honour. Every backend calls it in Acquire, before any I/O.
func (c Claim) Validate(t Traits) error {
	switch {
	case c.ID == "":
		return &FieldError{"ID", "is empty: generate one with an Identity"}
	case c.Weight < 1 || c.Weight > Unlimited:
		return &FieldError{"Weight", fmt.Sprintf("is %d: it must be 1 to %d", c.Weight, Unlimited)}
	case c.Capacity < c.Weight || c.Capacity > Unlimited:
		return &FieldError{"Capacity", fmt.Sprintf("is %d: it must be at least the weight, %d, and at most %d", c.Capacity, c.Weight, Unlimited)}
	case c.Block < 0 || c.Block > MaxBlock:
		return &FieldError{"Block", fmt.Sprintf("is %d: it must be 0 to %d", c.Block, MaxBlock)}
	}
	return cmp.Or(ValidateKey(c.Key), ValidateLabel(c.Label), ValidateTTL("TTL", c.TTL, t))
}

// ValidateKey returns a [*FieldError] unless key can name a lock: it must be UTF-8, not
// empty, and at most [MaxKey] bytes long. pawl never shortens or hashes a key silently,
// because two keys must stay two locks.
func ValidateKey(key string) error {
	switch {
	case key == "":
		return &FieldError{"Key", "is empty: name the resource to lock"}
	case len(key) > MaxKey:
		return &FieldError{"Key", fmt.Sprintf("has %d bytes: at most %d are allowed", len(key), MaxKey)}
	case !utf8.ValidString(key):
		return &FieldError{"Key", fmt.Sprintf("%.40q is not valid UTF-8", key)}
	}
	return nil
}

// ValidateLabel returns a [*FieldError] unless label can be stored and shown:
// UTF-8, at most [MaxLabel] bytes, no control characters.
func ValidateLabel(label string) error {
	switch {
	case len(label) > MaxLabel:
		return &FieldError{"Label", fmt.Sprintf("has %d bytes: at most %d are allowed", len(label), MaxLabel)}
	case !utf8.ValidString(label):
		return &FieldError{"Label", fmt.Sprintf("%.40q is not valid UTF-8", label)}
	case strings.ContainsFunc(label, func(r rune) bool { return r < ' ' || r == 0x7f }):
		return &FieldError{"Label", fmt.Sprintf("%.40q has a control character", label)}
	}
	return nil
}

// ValidateTTL returns a [*FieldError] that names field, unless d is positive and within the TTL
// limits in t.
func ValidateTTL(field string, d time.Duration, t Traits) error {
	switch {
	case d <= 0:
		return &FieldError{field, fmt.Sprintf("is %v: it must be positive, because every lock must expire", d)}
	case d < t.MinTTL:
		return &FieldError{field, fmt.Sprintf("is %v: %s requires at least %v", d, t.Name, t.MinTTL)}
	case t.MaxTTL > 0 && d > t.MaxTTL:
		return t.TooLong(field, fmt.Sprintf("is %v: %s allows at most %v", d, t.Name, t.MaxTTL))
	}
	return nil
}

// Late returns an error if the caller has given up, because ctx is cancelled or its deadline has
// passed. The error matches [ErrRefused], which means that nothing was done, so a backend must call
// Late before it changes anything.
func Late(ctx context.Context) error {
	if d, ok := ctx.Deadline(); ok && !time.Now().Before(d) {
		return fmt.Errorf("%w: the request's deadline had already passed", ErrRefused)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrRefused, context.Cause(ctx))
	}
	return nil
}
