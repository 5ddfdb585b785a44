// Package dashboard embeds the static files of the web dashboard in package serve.
package dashboard

import "embed"

// Files has index.html and the folder assets, both in the folder static.
//
//go:embed static
var Files embed.FS
