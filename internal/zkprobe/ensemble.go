package zkprobe

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
)

// SameEnsemble reports whether the server other belongs to the same ensemble as s, or is s under
// another name. If it returns an error, the answer is unknown. The argument digest is the login, as
// USER:PASSWORD, or empty.
//
// An ensemble has no ID, but only its own servers can resume its sessions. SameEnsemble therefore
// opens a session on s, and tries to resume it on the other server. It changes no znode.
func (s Server) SameEnsemble(ctx context.Context, other Server, digest string) (bool, error) {
	session, end, err := s.begin(ctx, digest)
	if err != nil {
		return false, err
	}
	same, err := other.resumes(ctx, session)
	if err == nil && !same {
		// A leader looks up a session without asking its peers, even if it is cut off and they have
		// elected a new leader. So make sure that the other server is up to date, and ask again.
		if err = other.catchUp(ctx, digest); err == nil {
			same, err = other.resumes(ctx, session)
		}
	}
	// If the other server did not know the session, close the session on s. If that succeeds, the
	// session was still alive, so the other server did not reject it merely because it had expired.
	return same, cmp.Or(err, end(!same))
}

// begin opens a session that a majority of the ensemble knows. The returned function end closes the
// connection. If its argument is true, it closes the session first.
func (s Server) begin(ctx context.Context, digest string) (session login, end func(closes bool) error, err error) {
	c, hangUp, err := s.open(ctx)
	if err != nil {
		return session, nil, err
	}
	end = func(closes bool) error {
		defer hangUp()
		if closes {
			return request(c, opClose, nil)
		}
		return nil
	}
	began, err := greet(c, login{PasswordLength: 16})
	if err != nil || began.Timeout <= 0 {
		hangUp()
		return session, nil, cmp.Or(err, errNoSession)
	}
	if digest != "" {
		err = request(c, opAuth, appendText(appendText(make([]byte, 4), "digest"), digest))
	}
	if err == nil {
		// With localSessionsEnabled, the other servers learn of a session only when it first tries to
		// create an ephemeral node. The following request is such a try. It always fails, because the
		// node has neither a parent nor an ACL.
		const path, ephemeral = "/zookeeper/pawl/probe", 1
		err = request(c, opCreate, binary.BigEndian.AppendUint32(append(appendText(nil, path), make([]byte, 8)...), ephemeral))
	}
	if err != nil {
		_ = end(true) // if closing fails, the session expires by itself
	}
	return began.Login, end, err
}

func appendText(b []byte, text string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
}

// catchUp returns once s has applied all transactions that its ensemble committed before the call.
func (s Server) catchUp(ctx context.Context, digest string) error {
	_, end, err := s.begin(ctx, digest)
	if err != nil {
		return err
	}
	return end(true)
}

// resumes reports whether s can resume the given session. If so, it closes the session.
func (s Server) resumes(ctx context.Context, session login) (bool, error) {
	c, hangUp, err := s.open(ctx)
	if err != nil {
		return false, err
	}
	defer hangUp()
	resumed, err := greet(c, session)
	if err != nil || resumed.Timeout <= 0 {
		return false, err
	}
	_ = request(c, opClose, nil) // if closing fails, the session expires by itself
	return true, nil
}

const (
	opCreate = 1
	opClose  = -11
	opAuth   = 100

	codeNoNode     = -101
	codeInvalidACL = -114
)

type login struct {
	Session        int64
	PasswordLength int32
	Password       [16]byte
}

type greeting struct {
	Version, Timeout int32 // the timeout is 0 if the server does not know the session
	Login            login
}

// greet sends a connect request, which starts a new session, or resumes the one that l names.
func greet(c net.Conn, l login) (g greeting, err error) {
	hello := struct {
		Version  int32
		LastZxid int64
		Timeout  int32
		Login    login
	}{Timeout: int32(patience.Milliseconds()), Login: l}
	err = exchange(c, hello, nil, &g)
	return g, err
}

// request sends one request. It returns an error unless the response shows that the server accepted
// the session as live.
func request(c net.Conn, op int32, body []byte) error {
	var reply struct {
		Xid  int32
		Zxid int64
		Code int32
	}
	if err := exchange(c, [2]int32{1, op}, body, &reply); err != nil {
		return err
	}
	if reply.Code != 0 && reply.Code != codeNoNode && reply.Code != codeInvalidACL {
		return fmt.Errorf("the server returned error %d", reply.Code)
	}
	return nil
}

// exchange sends one packet, and decodes the beginning of the response into reply.
func exchange(c net.Conn, head any, body []byte, reply any) error {
	packet, err := binary.Append(binary.BigEndian.AppendUint32(nil, uint32(binary.Size(head)+len(body))), binary.BigEndian, head)
	if err != nil {
		return err
	}
	if _, err := c.Write(append(packet, body...)); err != nil {
		return err
	}
	var length uint32
	if err := binary.Read(c, binary.BigEndian, &length); err != nil {
		return err
	}
	rest := io.LimitReader(c, int64(length))
	if err := binary.Read(rest, binary.BigEndian, reply); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, rest)
	return err
}
