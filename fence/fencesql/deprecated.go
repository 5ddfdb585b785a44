package fencesql

// Dialects returns all dialects.
//
// Deprecated: Use the constants, or [ParseDialect].
func Dialects() []Dialect { return []Dialect{PostgreSQL, MySQL, SQLite} }
