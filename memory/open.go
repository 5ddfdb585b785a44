package memory

import (
	"errors"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/storeurl"
)

// Opener returns the opener for mem:// URLs. Each backend that it opens has its own private store.
func Opener() storeurl.Opener {
	return storeurl.Opener{
		Schemes: []storeurl.Scheme{
			{Name: "mem", Local: true, Form: "mem://",
				Help: "in-process memory, for experiments"},
		},
		Aliases:  map[string]string{"memory": "mem"},
		Promises: func(*storeurl.URL) storeurl.Promises { return storeurl.Promises{Private: true} },
		Clean: func(u *storeurl.URL) error {
			if u.Path != "" {
				return errors.New("nothing may follow mem://")
			}
			return nil
		},
		Open: func(*storeurl.URL) (driver.Backend, error) { return New(nil), nil },
	}
}
