// Package windows tests pawl.exe and the Python and Node packages on Windows, as a user runs them.
//
// On Linux, make windows runs the tests under Wine. On Windows, run go test ./test/windows. These
// variables say what to test:
//
//	TESTED_PAWL   the path of pawl.exe; without it the tests build one
//	TESTED_REDIS  the URL of a Redis server that the tests may write to
//	TESTED_DIST   the directory with the files of make packages SYSTEMS=windows/amd64
//
// Python and Node come from PATH. A test skips if something that it needs is missing, and fails
// instead with PAWL_REQUIRE=all.
package windows
