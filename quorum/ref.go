package quorum

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ballot"
)

// A grant's Ref holds what another process needs to renew or release the lock:
//
//	1 configuration attempt values
//
// The parts are the format version, the configuration hash, the attempt number, and one value for
// each node, in order of name. A node's value is one of these:
//   - A number, if the node is known to have the lock: the grant's token minus the node's own token.
//     It is usually 0, and may be negative.
//   - "?" if the node may have the lock, now or after a rejoin.
//   - "-" if the node does not have the lock, and won't get it.
const refFormat = "1"

// ref encodes the attempt for use as driver.Grant.Ref. The caller must hold h.mu.
func (h *attempt) ref() string {
	b := h.quorum
	var s strings.Builder
	fmt.Fprintf(&s, "%s %s %d ", refFormat, b.config, h.number)
	for i, node := range b.order {
		if i > 0 {
			s.WriteByte(',')
		}
		switch state, value := h.attempt.Seat(node); {
		case state == ballot.Ours:
			s.WriteString(strconv.FormatInt(int64(h.attempt.Token()-value), 10))
		case state == ballot.Never && !h.attempt.MayRejoin():
			s.WriteByte('-')
		default:
			s.WriteByte('?')
		}
	}
	return s.String()
}

// attemptNumber parses the attempt's number from a grant's Ref. It returns false if ref has none.
func attemptNumber(ref string) (uint64, bool) {
	_, ref, _ = strings.Cut(ref, " ")
	_, ref, _ = strings.Cut(ref, " ")
	text, _, _ := strings.Cut(ref, " ")
	number, err := strconv.ParseUint(text, 10, 64)
	return number, err == nil
}

// resume recreates the attempt that c.Grant.Ref describes. It returns nil if there is no Ref, which
// means that c was never granted.
func (b *Backend) resume(c driver.Claim) (*attempt, error) {
	if c.Grant.Ref == "" || c.Grant.Token == 0 {
		return nil, nil
	}
	invalid := func(why string) error { return &driver.FieldError{Field: "Grant.Ref", Why: why} }
	parts := strings.Split(c.Grant.Ref, " ")
	if len(parts) != 4 || parts[0] != refFormat {
		return nil, invalid(fmt.Sprintf("is %q, which was not created by a quorum", c.Grant.Ref))
	}
	if parts[1] != b.config {
		return nil, invalid("belongs to a quorum with different nodes or a different MaxTTL")
	}
	number, ok := attemptNumber(c.Grant.Ref)
	fields := strings.Split(parts[3], ",")
	if !ok || len(fields) != len(b.nodes) {
		return nil, invalid(fmt.Sprintf("is damaged: %q", c.Grant.Ref))
	}
	states, values := make([]ballot.State, len(fields)), make([]uint64, len(fields))
	for i, node := range b.order {
		switch fields[i] {
		case "-":
			states[node] = ballot.Never
		case "?":
			states[node] = ballot.Doubt
		default:
			below, err := strconv.ParseInt(fields[i], 10, 64)
			if err != nil {
				return nil, invalid(fmt.Sprintf("is damaged: %q", c.Grant.Ref))
			}
			states[node], values[node] = ballot.Ours, c.Grant.Token-uint64(below)
		}
	}
	h := &attempt{quorum: b, number: number, claim: c, errs: make([]error, len(b.nodes))}
	h.nonce = c.ID + "~" + parts[2]
	h.attempt = ballot.Resume(c.Grant.Token, states, values)
	h.expiredBy = b.now() + b.traits.MaxTTL
	return h, nil
}
