package nats

import (
	"context"
	"errors"
	"strings"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// rights checks the user's permissions by trying each NATS subject that locks need. Its test messages
// change nothing: they are empty, and their expected-stream header names the wrong stream, so
// JetStream rejects them.
func (e *exam) rights(ctx context.Context, js jetstream.JetStream, noBucket bool) error {
	conn := js.Conn()
	const (
		api   = jetstream.DefaultAPIPrefix + "STREAM."
		wakes = "pawl.wake.*"
	)
	publish := func(subject string) error {
		return conn.PublishMsg(&natsgo.Msg{Subject: subject, Header: natsgo.Header{jetstream.ExpectedStreamHeader: {"pawl-doctor"}}})
	}
	subscribe := func(subject string) error {
		_, err := conn.SubscribeSync(subject) // closing the connection unsubscribes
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
	var limit string
	if noBucket && forbidden(publish, jetstream.DefaultAPIPrefix+"INFO") == nil {
		limit = usedUp(ctx, js)
	}
	switch {
	case failed != nil:
		return failed
	case missing != "":
		e.Found(natsRights, doctor.Fail, "", "add that subject to the user's publish permissions", "the user may not publish to %s", missing)
	case limit != "":
		e.Found(natsRights, doctor.Fail, "", "raise "+limit+" of the account", "the account's limits don't allow creating the bucket")
	case unwoken:
		e.Found(natsRights, doctor.Warn, "", "allow the user to publish and subscribe to "+wakes, "waiters are not notified, so they acquire a lock about a second late")
	default:
		e.Found(natsRights, doctor.Pass, "", "", "the user has permission for all subjects that locks use")
	}
	return nil
}

// usedUp returns the name of the account limit that prevents creating the bucket. It returns "" if it
// finds no such limit, or can't read the limits.
func usedUp(ctx context.Context, js jetstream.JetStream) string {
	const smallest = 256 << 10 // the size of the smallest bucket that pawl creates
	ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
	defer cancel()
	a, err := js.AccountInfo(ctx)
	if err != nil {
		return ""
	}
	switch l := a.Limits; {
	case l.MaxStreams > 0 && a.Streams >= l.MaxStreams:
		return "max_streams"
	case l.MaxStore == 0 && len(a.Tiers) == 0, l.MaxBytesRequired && l.MaxStore >= 0 && l.MaxStore-int64(a.ReservedStore) < smallest:
		return "max_file"
	case l.MaxBytesRequired && l.StoreMaxStreamBytes > 0 && l.StoreMaxStreamBytes < smallest:
		return "disk_max_stream_bytes"
	}
	return ""
}
