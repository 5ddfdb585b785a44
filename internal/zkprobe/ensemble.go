package zkprobe

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
)

// SameEnsemble reports whether other belongs to the ensemble of s, or is s under another name.
// An ensemble has no ID, but only its own servers can resume its sessions. It changes no node.
// After an error the answer is unknown.
func (s Server) SameEnsemble(ctx context.Context, other Server) (bool, error) {
	first, hangUp, err := s.open(ctx)
	if err != nil {
		return false, err
	}
	defer hangUp()
	began, err := greet(first, login{PasswordLength: 16})
	if err != nil {
		return false, err
	}
	if began.Timeout <= 0 {
		return false, errNoSession
	}
	// With localSessionsEnabled, the other servers learn of a session when it first asks for an
	// ephemeral node. This one can't be made, because it has neither a parent nor an ACL.
	const path, ephemeral = "/zookeeper/pawl/probe", 1
	create := append(binary.BigEndian.AppendUint32(nil, uint32(len(path))), path...)
	create = binary.BigEndian.AppendUint32(append(create, make([]byte, 8)...), ephemeral)
	if err := request(first, opCreate, create); err != nil {
		return false, err
	}
	second, hangUp, err := other.open(ctx)
	var resumed greeting
	if err == nil {
		defer hangUp()
		resumed, err = greet(second, began.Login)
	}
	if err == nil && resumed.Timeout > 0 {
		_ = request(second, opClose, nil) // or it expires
		return true, nil
	}
	if closed := request(first, opClose, nil); err == nil {
		err = closed // a session that has expired meanwhile shows nothing
	}
	return false, err
}

const (
	opCreate = 1
	opClose  = -11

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

// greet begins a session, or resumes that of l.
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

// request fails unless the server has taken it from a live session.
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
		return fmt.Errorf("the server answers with the error %d", reply.Code)
	}
	return nil
}

// exchange sends one packet, and decodes the beginning of the next one into reply.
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
