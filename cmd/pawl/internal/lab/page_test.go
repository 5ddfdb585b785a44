//go:build unix

package lab

import (
	"encoding/xml"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The page escapes the responses of stores and servers, and loads nothing from the network.
func TestThePageStandsAloneAndCarriesNothingOut(t *testing.T) {
	const evil = `<script>alert("x")</script><img src=http://example.com/x>`
	all := []ActorState{{Name: evil, Role: Client, Believes: true}, {Name: "store", Role: Store, Holder: evil}, {Name: "account", Role: Resource, Value: evil}}
	r := Report{
		Scenario: Scenario{Name: evil, Title: evil, Guarantee: evil, Predicted: []Anomaly{evil}},
		Servers:  []string{evil}, Failure: evil,
		Events:   []Event{{Who: evil, Kind: Granted, Text: evil, All: all}, {At: time.Second, Who: evil, Kind: Kind(evil), Text: evil, All: all}},
		Observed: []Observation{{evil, 1, evil}},
	}
	var b strings.Builder
	if err := Page(&b, []Report{r, {Skipped: evil}}); err != nil {
		t.Fatal(err)
	}
	page := b.String()
	for _, bad := range []string{"<script", "<img", "src=", "url(", "@import", "<link"} {
		if strings.Contains(strings.ReplaceAll(page, "img src=http://example.com/x", ""), bad) {
			t.Errorf("the page has %s", bad)
		}
	}
	for _, link := range regexp.MustCompile(`href="([^"]*)"`).FindAllStringSubmatch(page, -1) {
		if !strings.HasPrefix(link[1], "#") {
			t.Errorf("the page has a link to %s", link[1])
		}
	}
	pictures := regexp.MustCompile(`(?s)<svg.*?</svg>`).FindAllString(page, -1)
	if len(pictures) < 2 {
		t.Errorf("got %d pictures, want the legend and a timeline", len(pictures))
	}
	for _, picture := range pictures {
		d := xml.NewDecoder(strings.NewReader(picture))
		for {
			if _, err := d.Token(); err == io.EOF {
				break
			} else if err != nil {
				t.Fatalf("a picture is not well formed: %v\n%s", err, picture)
			}
		}
	}
}
