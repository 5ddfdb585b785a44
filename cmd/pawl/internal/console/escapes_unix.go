//go:build unix

package console

import "os"

func enableEscapes(*os.File) bool { return true }
