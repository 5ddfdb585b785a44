package file

import (
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/storeurl"
)

// Opener returns the opener for file:///dir URLs. On Windows it also accepts file:///C:/dir.
func Opener() storeurl.Opener {
	return storeurl.Opener{
		Schemes: []storeurl.Scheme{
			{Name: "file", Local: true, Form: "file:///dir",
				Help: "a local directory"},
		},
		Clean: opening.LocalPath,
		Open:  func(u *storeurl.URL) (driver.Backend, error) { return New(u.Path) },
	}
}
