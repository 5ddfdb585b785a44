package redisurl

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// A reply is a parsed RESP2 value. For an error reply, only refused is set.
type reply struct {
	text    string
	items   []reply
	refused bool
}

// field returns the value of name in a list of names and values.
func (r reply) field(name string) reply {
	for i := 0; i+1 < len(r.items); i += 2 {
		if r.items[i].text == name {
			return r.items[i+1]
		}
	}
	return reply{}
}

// Limits of the replies to one exchange.
const (
	maxReplyBytes = 16 << 20
	maxReplyDepth = 8
)

var errNoRESP = errors.New("the reply is not RESP2")

// exchange sends commands in one write, and returns a reply for each.
func exchange(conn io.ReadWriter, commands ...[]string) ([]reply, error) {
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

func readReplies(in *bufio.Reader, n, depth int) (all []reply, _ error) {
	for range n {
		r, err := readReply(in, depth)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

func readReply(in *bufio.Reader, depth int) (reply, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	kind, rest := line[0], strings.TrimSpace(line[1:])
	switch n, err := strconv.Atoi(rest); {
	case kind == '+', kind == ':':
		return reply{text: rest}, nil
	case kind == '-':
		return reply{refused: true}, nil
	case err != nil, n > maxReplyBytes, depth > maxReplyDepth:
	case n < 0:
		return reply{}, nil
	case kind == '$':
		text := make([]byte, n+len("\r\n"))
		_, err := io.ReadFull(in, text)
		return reply{text: string(text[:n])}, err
	case kind == '*':
		items, err := readReplies(in, n, depth+1)
		return reply{items: items}, err
	}
	return reply{}, errNoRESP
}
