package redis

import (
	"cmp"
	"context"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/storeurl"
)

// aclDenied reports whether the server's ACL has rejected a command, a key or a channel.
func aclDenied(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "NOPERM")
}

// deniedCommand returns the command that the ACL has rejected, or "".
func deniedCommand(err error) string {
	if !aclDenied(err) {
		return ""
	}
	_, rest, _ := strings.Cut(err.Error(), "to run the '")
	name, _, _ := strings.Cut(rest, "'")
	return name
}

// patternDenied reports whether the ACL allows the command, but not its key or channel.
func patternDenied(err error) bool {
	return aclDenied(err) && strings.Contains(err.Error(), "to access")
}

// keyDenied reports whether the user lacks read or write access to key. A script needs both.
func (s *server) keyDenied(ctx context.Context, key string) bool {
	return patternDenied(s.rdb.Eval(ctx, "return 1", []string{key}).Err())
}

// missingPermission returns command or pattern, whichever err says is missing, or "" if neither is.
func missingPermission(err error, command, pattern string) string {
	switch {
	case patternDenied(err):
		return pattern
	case aclDenied(err):
		return command
	}
	return ""
}

// grantIfDenied returns the command that grants permission, or "" if err has another cause.
func (e *exam) grantIfDenied(err error, permission string) string {
	if !aclDenied(err) {
		return ""
	}
	return e.grant(permission)
}

// grantTo returns the command that grants permissions to user, or "" if there are none.
func grantTo(user, permissions string) string {
	if permissions == "" {
		return ""
	}
	return "ACL SETUSER " + cmp.Or(user, "default") + " " + permissions
}

// loginName returns the user that the client logs in as, or "" for the default user. Without a
// password the client ignores the name in u, which may be a password that lacks its colon.
func loginName(u *storeurl.URL) string {
	if u.Password == "" {
		return ""
	}
	return u.User
}

// setupPermission returns the permission that the client lacks to set up its connections, or "".
// The client then returns the same error for every command, whether the user may run it or not.
func setupPermission(err error) string {
	switch deniedCommand(err) {
	case "select":
		return "+select"
	case "cluster|shards":
		return "+cluster|shards"
	case "cluster|slots", "cluster": // Redis 6 does not name the subcommand
		return "+cluster|slots"
	}
	return ""
}

// setupDenied reports whether the user of u may not set up a connection, and adds a finding if so.
func (e *exam) setupDenied(u *storeurl.URL, server string, err error) bool {
	permission := setupPermission(err)
	if permission == "" {
		return false
	}
	e.Found(redisACL, doctor.Fail, server, grantTo(loginName(u), permission), "the user needs %s to connect with this URL, so the other checks were skipped", permission)
	return true
}

// concludeDenied concludes an exam in which the user could not set up any connection.
func (e *exam) concludeDenied() {
	e.Report.Kind = "Redis"
	unknown := doctor.Cell{Answer: doctor.Unsure, Why: "the user lacks a permission that the checks need (REDIS-ACL)"}
	var table [4]doctor.Guarantee
	for i, fault := range []doctor.Fault{doctor.ClockJump, doctor.Restart, doctor.Failover, doctor.Partition} {
		table[i] = doctor.Guarantee{Fault: fault, Exclusion: unknown, Fencing: unknown, Liveness: unknown}
	}
	e.Conclude(table, unknown, unknown, unknown)
}
