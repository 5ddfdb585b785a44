// Package resp sends a few commands on a bare connection, for the hosts that a client library does not
// let pawl ask.
package resp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// A Reply is a parsed RESP2 value. For an error reply, only Refused is set.
type Reply struct {
	Text    string
	Items   []Reply
	Refused bool
}

// Field returns the value of name in a list of names and values.
func (r Reply) Field(name string) Reply {
	for i := 0; i+1 < len(r.Items); i += 2 {
		if r.Items[i].Text == name {
			return r.Items[i+1]
		}
	}
	return Reply{}
}

// Limits of the replies to one exchange.
const (
	maxReplyBytes = 16 << 20
	maxReplyDepth = 8
)

var errNoRESP = errors.New("the reply is not RESP2")

// Exchange sends commands in one write, and returns a reply for each.
func Exchange(conn io.ReadWriter, commands ...[]string) ([]Reply, error) {
	var request []byte
	for _, words := range commands {
		request = fmt.Appendf(request, "*%d\r\n", len(words))
		for _, word := range words {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}
	return readReplies(bufio.NewReader(io.LimitReader(conn, maxReplyBytes)), len(commands), 0)
}

func readReplies(in *bufio.Reader, n, depth int) (all []Reply, _ error) {
	for range n {
		r, err := readReply(in, depth)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

func readReply(in *bufio.Reader, depth int) (Reply, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return Reply{}, err
	}
	kind, rest := line[0], strings.TrimSpace(line[1:])
	switch n, err := strconv.Atoi(rest); {
	case kind == '+', kind == ':':
		return Reply{Text: rest}, nil
	case kind == '-':
		return Reply{Refused: true}, nil
	case err != nil, n > maxReplyBytes, depth > maxReplyDepth:
	case n < 0:
		return Reply{}, nil
	case kind == '$':
		text := make([]byte, n+len("\r\n"))
		_, err := io.ReadFull(in, text)
		return Reply{Text: string(text[:n])}, err
	case kind == '*':
		items, err := readReplies(in, n, depth+1)
		return Reply{Items: items}, err
	}
	return Reply{}, errNoRESP
}

var errLogin = errors.New("the host rejected the credentials")

// ExchangeAs is like [Exchange], but sends AUTH first if there are credentials.
func ExchangeAs(conn io.ReadWriter, user, password string, commands ...[]string) ([]Reply, error) {
	if user == "" && password == "" {
		return Exchange(conn, commands...)
	}
	login := []string{"AUTH", password}
	if user != "" {
		login = []string{"AUTH", user, password}
	}
	r, err := Exchange(conn, append([][]string{login}, commands...)...)
	if err != nil {
		return nil, err
	}
	if r[0].Refused && r[1].Refused {
		return nil, errLogin
	}
	return r[1:], nil
}
