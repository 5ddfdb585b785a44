package storeerror

import (
	"cmp"
	"errors"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// Worded returns the message of err in the CLI's terms. If the message names a field of the Go
// library, such as TTL, that name is replaced by the one that a CLI user knows, such as --ttl.
func Worded(err error) string {
	invalid, ok := errors.AsType[*driver.FieldError](err)
	if !ok {
		return err.Error()
	}
	typed := map[string]string{
		"Key": "the lock name", "Label": "the text", "Handle": "the handle", "Token": "the token", "Number": "the number",
		"Resource": "--resource", "TTL": "--ttl", "Every": "--every", "MinHold": "--min-hold", "Capacity": "--slots",
		"RenewEvery": "the renewal interval, which is derived from --ttl,", "Nodes": "the servers",
		"Prefix": "the prefix", "Root": "the path", "SessionTimeout": "the session parameter", "User": "the user",
	}
	return strings.Replace(err.Error(), invalid.Error(), cmp.Or(typed[invalid.Field], invalid.Field)+" "+invalid.Why, 1)
}
