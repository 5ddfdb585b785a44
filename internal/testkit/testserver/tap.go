package testserver

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// A Tap records what clients send to some servers. The zero value has no server yet.
type Tap struct {
	mu   sync.Mutex
	sent []*Output // for each connection; guarded by mu
}

// Host starts two proxies for the server at addr: at 127.0.0.2 and 127.0.0.3, with the server's
// port. It returns name:port. Only [TapResolver] knows that name.
func (tap *Tap) Host(t testing.TB, addr string) string {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has several loopback addresses")
	}
	_, port, _ := net.SplitHostPort(addr)
	for _, ip := range []string{"127.0.0.2", "127.0.0.3"} {
		l, err := net.Listen("tcp", net.JoinHostPort(ip, port))
		if err != nil {
			t.Fatal(err)
		}
		startProxyOn(t, tapListener{l, tap}, addr)
	}
	return net.JoinHostPort("host"+port+".test", port)
}

// Sent returns what each connection has sent so far.
func (tap *Tap) Sent() (all []string) {
	tap.mu.Lock()
	defer tap.mu.Unlock()
	for _, sent := range tap.sent {
		all = append(all, sent.String())
	}
	return all
}

type tapListener struct {
	net.Listener
	tap *Tap
}

func (l tapListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	sent := new(Output)
	l.tap.mu.Lock()
	defer l.tap.mu.Unlock()
	l.tap.sent = append(l.tap.sent, sent)
	return tapConn{conn, io.TeeReader(conn, sent)}, nil
}

type tapConn struct {
	net.Conn
	tee io.Reader
}

func (c tapConn) Read(p []byte) (int, error) { return c.tee.Read(p) }

// TapResolver returns a resolver that gives each name the two addresses of a [Tap]. It asks no server.
func TapResolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go answerDNS(server)
		return client, nil
	}}
}

// answerDNS answers one query, in the format of DNS over TCP.
func answerDNS(conn net.Conn) {
	defer conn.Close()
	query := make([]byte, 1024)
	if _, err := conn.Read(query); err != nil { // a pipe delivers it in one piece
		return
	}
	const (
		typeA  = "\x00\x01\x00\x01"                              // with the class
		record = "\xc0\x0c" + typeA + "\x00\x00\x00\x00\x00\x04" // the name of the question, no TTL, four bytes
	)
	name, rest, _ := strings.Cut(string(query[14:]), "\x00") // after the length and the header
	id, kind := string(query[2:4]), rest[:4]
	count, records := "\x00\x00", ""
	if kind == typeA {
		count, records = "\x00\x02", record+"\x7f\x00\x00\x02"+record+"\x7f\x00\x00\x03"
	}
	header := id + "\x85\x80\x00\x01" + count + "\x00\x00\x00\x00" // no error, one question
	answer := header + name + "\x00" + kind + records
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
}
