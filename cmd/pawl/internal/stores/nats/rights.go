package nats

import (
	"errors"
	"strings"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// rights tries each subject that a lock needs. The messages change nothing, because JetStream
// rejects them: they are empty, and expect another stream.
func (e *exam) rights(conn *natsgo.Conn, noBucket bool) error {
	const (
		api   = jetstream.DefaultAPIPrefix + "STREAM."
		wakes = "pawl.wake.*"
	)
	publish := func(subject string) error {
		return conn.PublishMsg(&natsgo.Msg{Subject: subject, Header: natsgo.Header{jetstream.ExpectedStreamHeader: {"pawl-doctor"}}})
	}
	subscribe := func(subject string) error {
		_, err := conn.SubscribeSync(subject) // ends with the connection
		return err
	}
	var failed error
	forbidden := func(try func(string) error, subjects ...string) (list []string) {
		for _, subject := range subjects {
			old := conn.LastError()
			failed = errors.Join(failed, try(strings.Replace(subject, "*", "doctor", 1)), conn.FlushTimeout(5*doctor.Patience))
			if err := conn.LastError(); errors.Is(err, natsgo.ErrPermissionViolation) && !errors.Is(err, old) {
				list = append(list, subject)
			}
		}
		return list
	}
	needed := []string{"$KV.pawl.*", api + "MSG.GET.KV_pawl", api + "MSG.DELETE.KV_pawl"}
	if noBucket {
		needed = append(needed, api+"CREATE.KV_pawl")
	}
	missing := strings.Join(forbidden(publish, needed...), ", ")
	unwoken := forbidden(publish, wakes) != nil || forbidden(subscribe, wakes) != nil
	switch {
	case failed != nil:
		return failed
	case missing != "":
		e.Found(natsRights, doctor.Fail, "", "allow that in the user's permissions", "the user may not publish to %s", missing)
	case unwoken:
		e.Found(natsRights, doctor.Warn, "", "allow the user to publish and subscribe to "+wakes, "nobody wakes a waiter, so it gets a lock about a second late")
	default:
		e.Found(natsRights, doctor.Pass, "", "", "the user may use all subjects of locks")
	}
	return nil
}
