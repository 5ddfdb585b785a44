package retry

import "errors"

// ErrNoConnection marks a request that ran out of time while it waited for a connection of a pool that
// the application shares. If a lease then expires, its loss has this error as the cause.
var ErrNoConnection = errors.New("the pool had no connection for it in time: if your own queries can fill the pool, give the locks a sql.DB or pgxpool of their own")
