package kubernetes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/record"
)

// What pawl puts on a Lease. docs/internals/protocol.md describes it.
const (
	lockLabel  = "pawl/lock"
	madeLabel  = "pawl/made"  // pawl has created the Lease
	untilLabel = "pawl/until" // a label, so that the server can select the unused Leases

	recordNote      = "pawl/record"
	wakesNote       = "pawl/wakes"
	holderNote      = "pawl/holder"      // holderIdentity as pawl wrote it
	transitionsNote = "pawl/transitions" // leaseTransitions as pawl wrote it

	microTime = "2006-01-02T15:04:05.000000Z"
)

type lease struct {
	Kind     string
	Metadata struct {
		Name, Namespace, UID, ResourceVersion string
		Labels, Annotations                   map[string]string
		DeletionTimestamp                     string
		Finalizers                            []string
		OwnerReferences                       []struct{}
		ManagedFields                         []struct {
			Time     time.Time
			FieldsV1 json.RawMessage
		}
	}
	Spec struct {
		HolderIdentity            string
		LeaseDurationSeconds      int32
		LeaseTransitions          int32
		RenewTime                 time.Time
		Strategy, PreferredHolder string
	}
}

// object returns l as the server has sent it at date.
func (l *lease) object(date time.Time) record.Object {
	o := record.Object{
		Version: l.version(), Data: []byte(l.Metadata.Annotations[recordNote]), Date: date, Foreign: l.foreign(),
		Name: fmt.Sprintf("the Lease %s/%s", l.Metadata.Namespace, l.Metadata.Name),
	}
	if !looksHashed(l.Metadata.Name) {
		o.Key = l.Metadata.Name
	}
	return o
}

// coordinated reports whether the API server elects the holder. It compares renewTime with its own
// clock, so it would replace a holder whose clock is behind.
func (l *lease) coordinated() bool { return l.Spec.Strategy != "" || l.Spec.PreferredHolder != "" }

// shows reports whether l has what c was to write. An admission webhook can change a write.
func (l *lease) shows(c record.Change) bool {
	notes, spec := l.Metadata.Annotations, &l.Spec
	lasts := c.Holder == "" || int64(spec.LeaseDurationSeconds) >= min(int64(c.Left/time.Second), math.MaxInt32)
	return notes[recordNote] == string(c.Data) && (c.Foreign || spec.HolderIdentity == c.Holder && notes[holderNote] == c.Holder && lasts)
}

// foreign returns the holder that another program has written, or nil if the record counts.
func (l *lease) foreign() *record.Foreign {
	ours, written := l.Metadata.Annotations[holderNote]
	switch holder := l.Spec.HolderIdentity; {
	case written && holder == ours:
		return nil
	case holder == "" && l.Metadata.Annotations[transitionsNote] == fmt.Sprint(l.Spec.LeaseTransitions):
		// Nobody has taken the Lease since our write. A former leader has only cleared it: when
		// client-go stops, it releases without looking who holds by now. Our holder goes on.
		return nil
	case holder == "":
		return new(record.Foreign)
	}
	f := &record.Foreign{ID: l.Spec.HolderIdentity, TTL: time.Duration(max(0, l.Spec.LeaseDurationSeconds)) * time.Second, Wall: l.Spec.RenewTime}
	for _, m := range l.Metadata.ManagedFields { // the server notes when each program last changed its fields
		renews := bytes.Contains(m.FieldsV1, []byte(`"f:renewTime"`)) || bytes.Contains(m.FieldsV1, []byte(`"f:holderIdentity"`))
		if renews && m.Time.After(f.Date) {
			f.Date = m.Time
		}
	}
	return f
}

// A version has the condition of the next write, and what that write needs to know of the spec.
type version struct {
	Resource    string
	Holder      string
	Renewed     int64 // Unix time
	Transitions int32
	Deletion    *deletion `json:",omitempty"`
}

func (l *lease) version() string {
	text, _ := json.Marshal(version{l.Metadata.ResourceVersion, l.Spec.HolderIdentity, l.Spec.RenewTime.Unix(), l.Spec.LeaseTransitions, l.deletion()})
	return string(text)
}

// change returns the merge patch that makes c of the version old, or a new Lease if old is empty.
func change(name, old string, c record.Change) (map[string]any, error) {
	labels := map[string]string{lockLabel: "true", untilLabel: strconv.FormatInt(max(0, c.Until.Unix()+1), 10)}
	notes := map[string]string{recordNote: string(c.Data), wakesNote: c.Wakes, holderNote: ""}
	metadata := map[string]any{"name": name, "labels": labels, "annotations": notes}
	body := map[string]any{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
	v := version{Transitions: -1}
	switch {
	case old == "":
		labels[madeLabel] = "true"
	case json.Unmarshal([]byte(old), &v) != nil || v.Resource == "":
		return nil, fmt.Errorf("%w: %q is not a valid version of it", driver.ErrRefused, old)
	default:
		metadata["resourceVersion"] = v.Resource
	}
	if c.Foreign {
		return body, nil
	}
	spec := map[string]any{"holderIdentity": nil, "leaseDurationSeconds": nil, "acquireTime": nil, "renewTime": nil}
	if c.Holder != "" {
		holder, now := c.Holder, time.Now().UTC() // an ID begins with its label, so people can read it
		switch {
		case holder != v.Holder:
			spec["acquireTime"] = now.Format(microTime)
			v.Transitions = (v.Transitions + 1) & math.MaxInt32
		case now.Unix() <= v.Renewed:
			// client-go takes a Lease whose spec it has seen unchanged for its duration, and it
			// compares whole seconds. So each write for the same holder must have a later second.
			now = time.Unix(v.Renewed+1, 0).UTC()
			fallthrough
		default:
			delete(spec, "acquireTime")
		}
		spec["holderIdentity"], spec["renewTime"], spec["leaseTransitions"] = holder, now.Format(microTime), v.Transitions
		spec["leaseDurationSeconds"] = min(int64(max(0, c.Left)/time.Second)+1, math.MaxInt32)
		notes[holderNote] = holder
	}
	body["spec"], notes[transitionsNote] = spec, fmt.Sprint(max(0, v.Transitions))
	return body, nil
}
