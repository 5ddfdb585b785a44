package sqlstore

import (
	"encoding/base64"

	"github.com/pawlock/pawl/internal/sqltext"
)

// text converts a row's name or state to a statement parameter, in a form that the connection's
// character set can't alter.
func (d Dialect) text(s string) any {
	switch d {
	case PostgreSQL:
		return []byte(s)
	case MySQL:
		return base64.StdEncoding.EncodeToString([]byte(s))
	}
	return s
}

// into returns the Scan destination that stores a row's name or state in p.
func (d Dialect) into(p *[]byte) any {
	if d == PostgreSQL {
		return (*sqltext.Hex)(p)
	}
	return p
}
