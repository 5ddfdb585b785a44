package sqlstore

import (
	"encoding/base64"

	"github.com/pawlock/pawl/internal/sqltext"
)

// text returns s as a parameter for a name or a state, in a form that no character set of
// the connection changes.
func (d Dialect) text(s string) any {
	switch d {
	case PostgreSQL:
		return []byte(s)
	case MySQL:
		return base64.StdEncoding.EncodeToString([]byte(s))
	}
	return s
}

// into returns what Scan needs to put a name or a state into p.
func (d Dialect) into(p *[]byte) any {
	if d == PostgreSQL {
		return (*sqltext.Hex)(p)
	}
	return p
}
