//go:build unix

package lab

import "encoding/json"

// MarshalJSON implements json.Marshaler. It encodes At in milliseconds.
func (e Event) MarshalJSON() ([]byte, error) {
	type fields Event
	return json.Marshal(struct {
		At int64 `json:"at_ms"`
		fields
	}{e.At.Milliseconds(), fields(e)})
}

// MarshalJSON implements json.Marshaler.
func (r Report) MarshalJSON() ([]byte, error) {
	type fields Report
	return json.Marshal(struct {
		fields
		AsPredicted bool `json:"as_predicted"`
	}{fields(r), r.AsPredicted()})
}
