package multiplex

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

const maxLine = 1 << 20

// A refusal is an error that the client gets as a response.
type refusal struct {
	status int
	code   string // as in package serve
	text   string
}

// Error implements error.
func (r *refusal) Error() string { return r.text }

var (
	errID        = &refusal{http.StatusBadRequest, "invalid", "a line must begin with a positive ID that increases with each new request"}
	errMalformed = &refusal{http.StatusBadRequest, "invalid", "the request is malformed: send ID PATH HEADER BODY in one line"}
	errTooLong   = &refusal{http.StatusRequestEntityTooLarge, "invalid", fmt.Sprintf("the request has more than %d bytes", maxLine)}
	errStopping  = &refusal{http.StatusServiceUnavailable, "stopping", "this server is stopping: try again"}
)

// A message is a line from the client.
type message struct {
	id                 uint64
	cancel             bool
	path, header, body string
}

// readLine returns the next line without its line break. It keeps only the start of a line that
// is too long, but more than maxLine bytes. A line that the input cuts off is dropped.
func readLine(in *bufio.Reader) (string, error) {
	var line strings.Builder
	for {
		part, err := in.ReadSlice('\n')
		if line.Len() <= maxLine {
			line.Write(part)
		}
		if err == nil {
			return strings.TrimSuffix(line.String(), "\n"), nil
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return "", err
		}
	}
}

// parse returns the message in line. If it refuses the line, the message has only the ID, or 0.
func parse(line string) (message, *refusal) {
	number, rest, isRequest := strings.Cut(line, " ")
	id, err := strconv.ParseUint(number, 10, 64)
	if err != nil || number[0] == '0' {
		return message{}, errID
	}
	if !isRequest {
		return message{id: id, cancel: true}, nil
	}
	if len(line) > maxLine {
		return message{id: id}, errTooLong
	}
	path, rest, _ := strings.Cut(rest, " ")
	header, body, hasBody := strings.Cut(rest, " ")
	if !strings.HasPrefix(path, "/") || header == "" || !hasBody {
		return message{id: id}, errMalformed
	}
	return message{id: id, path: path, header: header, body: body}, nil
}
