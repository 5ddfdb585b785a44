//go:build windows

package windows

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

const privateSecret = "0123456789abcdef-not-for-the-logs"

func startPrivateServer(t *testing.T, env ...string) *dialogue {
	t.Helper()
	env = append([]string{"PAWL_URL=mem://", "PAWLOCK_SECRET=" + privateSecret}, env...)
	return startDialogue(t, "", env, pawlExe, "serve", "--private", "--verbose")
}

func TestAPrivateServerRejectsEveryRequestWithoutItsSecret(t *testing.T) {
	t.Parallel()
	server := startPrivateServer(t)
	port, _, _ := strings.Cut(server.await(`{"socket":"127.0.0.1:`), `"`)
	const bearer = "Authorization: Bearer "
	for _, route := range []struct {
		line, rest string
		want       int
	}{
		{"POST /v1/acquire", "Content-Type: application/json\r\nContent-Length: 11\r\n\r\n" + `{"key":"k"}`, 200},
		{"GET /multiplex", "Connection: Upgrade\r\nUpgrade: pawl-multiplex/1\r\n\r\n", 101},
		{"GET /v1/locks", "\r\n", 200},
		{"GET /v1/events", "\r\n", 200},
		{"GET /", "\r\n", 200},
		{"GET /missing", "\r\n", 404},
		{"OPTIONS *", "\r\n", 404},
	} {
		status := func(header string) int {
			return privateStatus(t, port, fmt.Sprintf("%s HTTP/1.1\r\nHost: localhost\r\n%s\r\n%s", route.line, header, route.rest))
		}
		for _, header := range []string{"Accept: */*", bearer, bearer + privateSecret[:32], bearer + privateSecret + "x", bearer + strings.ToUpper(privateSecret)} {
			if got := status(header); got != http.StatusUnauthorized {
				t.Errorf("%s with %q: got %d, want 401", route.line, header, got)
			}
		}
		if got := status(bearer + privateSecret); got != route.want {
			t.Errorf("%s with the secret: got %d, want %d", route.line, got, route.want)
		}
	}
	server.proceed()
	if strings.Contains(server.wantExit(0), privateSecret) {
		t.Error("the server has printed its secret")
	}
}

func privateStatus(t *testing.T, port, request string) int {
	t.Helper()
	conn, err := net.Dial("tcp", "127.0.0.1:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Write([]byte(request)); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode
}

func TestAPrivateServerNeedsALongSecret(t *testing.T) {
	t.Parallel()
	for _, secret := range []string{"", privateSecret[:31]} {
		server := startPrivateServer(t, "PAWLOCK_SECRET="+secret)
		server.proceed()
		if got := server.wantExit(78); !strings.Contains(got, "PAWLOCK_SECRET") || strings.Contains(got, privateSecret[:31]) {
			t.Errorf("got %q, want the variable's name, and not its value", got)
		}
	}
}

func TestAPasswordCommandDoesNotInheritTheSecret(t *testing.T) {
	t.Parallel()
	server := startPrivateServer(t, "PAWL_URL="+redisURL(t), "PAWLOCK_OTHER=inherited", "PAWL_PASSWORD_COMMAND=set PAWLOCK_>&2& exit 1")
	if got := server.wantExit(78); !strings.Contains(got, "PAWLOCK_OTHER=inherited") || strings.Contains(got, privateSecret) {
		t.Errorf("got %q, want PAWLOCK_OTHER, and not the secret", got)
	}
}
