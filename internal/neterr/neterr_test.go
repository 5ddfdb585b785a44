package neterr_test

import (
	"io"
	"net"
	"testing"

	"github.com/pawlock/pawl/internal/neterr"
)

func TestARealResetIsRecognised(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_ = server.(*net.TCPConn).SetLinger(0) // so that Close resets
	server.Close()

	if _, err := client.Read(make([]byte, 1)); !neterr.Reset(err) {
		t.Errorf("read: got %v, want a reset", err)
	}
	if _, err := client.Write([]byte("x")); !neterr.Dropped(err) {
		t.Errorf("write: got %v, want a dropped connection", err)
	}
	if neterr.Dropped(io.EOF) {
		t.Error("EOF counts as a dropped connection")
	}
}
