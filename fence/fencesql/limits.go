package fencesql

import (
	"fmt"
	"math"
	"time"

	"github.com/pawlock/pawl"
)

// An open transaction keeps the fence's row locked, and so blocks the next holder. These expressions
// make PostgreSQL end one that can no longer commit. They change settings for one transaction, which
// also works behind PgBouncer, and skip those that are already stricter or that the server lacks.
const (
	// A machine that is cut off does not answer keepalives. One that is only slow does.
	keepalivesSQL = `(SELECT count(set_config(name, wanted::text, true))
FROM (VALUES ('tcp_keepalives_idle', %d), ('tcp_keepalives_interval', %d), ('tcp_keepalives_count', 3)) AS limits (name, wanted)
WHERE current_setting(name, true)::int > wanted)`

	// After MaxHold the transaction can't commit anyway. The value of tcp_user_timeout has no unit, so
	// "ms" is added. Each timeout is set to 0 first, because PostgreSQL does not shorten a running timer.
	andTimeoutsSQL = ` || (SELECT count(set_config(name, '0', true) || set_config(name, '%[1]dms', true))
FROM unnest(ARRAY['idle_in_transaction_session_timeout', 'transaction_timeout', 'lock_timeout'%[2]s]) name, current_setting(name, true) setting
WHERE (CASE WHEN setting ~ '[a-z]' THEN setting ELSE setting || 'ms' END)::interval NOT BETWEEN '1ms' AND '%[1]dms')`

	// This also ends a session that is stuck in sending a result. But Linux then ignores the count of
	// keepalives, so it is set only if it is the shorter limit.
	andUserTimeoutSQL = `, 'tcp_user_timeout'`
)

const (
	shortestSilence = 30 * time.Second                 // a brief network fault must not end a transaction
	longestTimeout  = math.MaxInt32 * time.Millisecond // PostgreSQL rejects longer ones
)

// limitsSQL returns an expression that sets the limits of a PostgreSQL transaction under leases.
func limitsSQL(leases pawl.MultiLease) string {
	silence := shortestSilence
	maxHold := longestTimeout
	for _, lease := range leases {
		options := lease.Options()
		silence = max(silence, options.TTL)
		if options.MaxHold > 0 {
			maxHold = min(maxHold, options.MaxHold)
		}
	}

	// The first keepalive goes out after half of the silence, and three more intervals fill the rest.
	query := fmt.Sprintf(keepalivesSQL, silence/2/time.Second, silence/6/time.Second)
	userTimeout := ""
	if maxHold <= silence {
		userTimeout = andUserTimeoutSQL
	}
	if maxHold < longestTimeout {
		query += fmt.Sprintf(andTimeoutsSQL, maxHold.Milliseconds()+1, userTimeout) // rounded up, because 0 means no limit
	}
	return query
}
