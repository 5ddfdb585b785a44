// Package overlay lets the go command compile modified source without changing the original files.
package overlay

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Write writes texts, which maps source paths to their new contents, into dir. It returns the file for
// the go command's -overlay flag, and the path of each copy by its source path. A copy keeps the base
// name of its original.
func Write(dir string, texts map[string]string) (list string, copies map[string]string, err error) {
	copies = make(map[string]string)
	for path, text := range texts {
		folder := filepath.Join(dir, fmt.Sprint(len(copies)))
		copies[path] = filepath.Join(folder, filepath.Base(path))
		if err := errors.Join(os.Mkdir(folder, 0o777), os.WriteFile(copies[path], []byte(text), 0o666)); err != nil {
			return "", nil, err
		}
	}
	text, err := json.Marshal(map[string]map[string]string{"Replace": copies})
	if err != nil {
		return "", nil, err
	}
	list = filepath.Join(dir, "overlay.json")
	return list, copies, os.WriteFile(list, text, 0o666)
}
