package sqlcheck

// A HostNameError says that verify-ca has rejected a certificate for another host. Without a CA file
// that mode checks the name too, because the system's authorities sign certificates for anybody.
type HostNameError struct {
	Parameter string // the URL parameter that names a CA file
	Err       error
}

// Error implements the error interface.
func (e *HostNameError) Error() string {
	return e.Err.Error() + ": use the host name in the server's certificate, or add " + e.Parameter + "=FILE with its authority's certificate"
}

// Unwrap returns the cause.
func (e *HostNameError) Unwrap() error { return e.Err }

// Advised tells the CLI not to shorten the error.
func (*HostNameError) Advised() {}
