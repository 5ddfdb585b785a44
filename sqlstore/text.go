package sqlstore

import (
	"database/sql"
	"encoding/hex"
)

// text returns s as a parameter for a name or a state.
func (d Dialect) text(s string) any {
	if d == PostgreSQL {
		return []byte(s)
	}
	return s
}

// into returns what Scan needs to put a name or a state into p.
func (d Dialect) into(p *[]byte) any {
	if d == PostgreSQL {
		return (*hexText)(p)
	}
	return p
}

type hexText []byte

// Scan implements sql.Scanner.
func (h *hexText) Scan(value any) error {
	var s sql.NullString
	err := s.Scan(value)
	if err == nil {
		*h, err = hex.DecodeString(s.String)
	}
	return err
}
