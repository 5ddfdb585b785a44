package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/internal/s3api"
)

// setting reads the bucket setting called name, decodes its XML into v, and reports whether it succeeded.
// On failure, it records the given check as Unknown. The argument action is the permission that the
// request needs, and element is an XML element that a valid response contains.
func (e *exam) setting(ctx context.Context, check, name, action, element string, v any) bool {
	text, err := e.bucket.Setting(ctx, name, action)
	if err == nil && len(text) > 0 {
		if err = xml.Unmarshal(text, v); err == nil && !strings.Contains(string(text), element) {
			err = fmt.Errorf("the response has no %s", element)
		}
	}
	switch {
	case lacksRight(err):
		e.Found(check, doctor.Unknown, "", "allow "+action+" on the bucket, if you want this check", "the server denies %s", action)
	case err != nil:
		e.Found(check, doctor.Unknown, "", "", "can't read this bucket setting: %v", err)
	}
	answer, _ := errors.AsType[*s3api.Error](err)
	unsupported := answer != nil && answer.Code == "NotImplemented"
	if err != nil && !unsupported && check == s3Lifecycle {
		e.Doubt("the lifecycle rules are unknown, and one could delete held locks (S3-LIFECYCLE)")
	}
	return err == nil
}

func (e *exam) versioning(ctx context.Context) {
	var v struct{ Status string }
	switch {
	case !e.setting(ctx, s3Versioning, "versioning", "s3:GetBucketVersioning", "VersioningConfiguration", &v):
	case v.Status == "Enabled":
		e.Found(s3Versioning, doctor.Warn, "", "use a bucket without versioning, or let a lifecycle rule expire noncurrent versions",
			"the bucket has versioning, so it keeps an object for each renewal")
	default:
		e.Found(s3Versioning, doctor.Pass, "", "", "the bucket keeps no new versions")
	}
}

// A rule is one of a bucket's lifecycle rules.
type rule struct {
	ID, Status string
	Prefix     string // used by the older format, which has no Filter
	Filter     struct {
		filter
		And filter
	}
	Expiration  []deadline
	Transitions []deadline `xml:"Transition"`

	AllVersions []deadline `xml:"AllVersionsExpiration"` // a MinIO extension
}

type filter struct {
	Prefix     string
	Tags       []struct{} `xml:"Tag"`
	LargerThan int64      `xml:"ObjectSizeGreaterThan"`
}

// A deadline says when a rule acts on an object: a number of days after its last write, or from a
// given date.
type deadline struct {
	Days         *int
	Date         string
	StorageClass string
}

// largestLock is an upper bound on the size of a lock's object, even with a long queue.
const largestLock = 1 << 20

// covers reports whether r can apply to a lock's object in folder. Lock objects have no tags, so a
// rule that requires a tag never does.
func (r rule) covers(folder string) bool {
	prefix := r.Prefix + r.Filter.Prefix + r.Filter.And.Prefix
	rest, within := strings.CutPrefix(prefix, folder)
	namesSomeLocks := within && !strings.Contains(rest, "/")
	prefixMatches := strings.HasPrefix(folder, prefix) || namesSomeLocks
	needsNoTags := len(r.Filter.Tags)+len(r.Filter.And.Tags) == 0
	sizeMatches := max(r.Filter.LargerThan, r.Filter.And.LargerThan) < largestLock
	return r.Status == "Enabled" && prefixMatches && needsNoTags && sizeMatches
}

func (e *exam) lifecycle(ctx context.Context) {
	var v struct {
		Rules []rule `xml:"Rule"`
	}
	if !e.setting(ctx, s3Lifecycle, "lifecycle", "s3:GetLifecycleConfiguration", "LifecycleConfiguration", &v) {
		return
	}
	for _, r := range v.Rules {
		if !r.covers(e.bucket.Prefix + s3api.Locks) {
			continue
		}
		for _, d := range slices.Concat(r.Expiration, r.AllVersions) {
			e.judge(r, "deletes", d)
		}
		for _, d := range r.Transitions {
			if d.StorageClass == "GLACIER" || d.StorageClass == "DEEP_ARCHIVE" { // objects in the other storage classes remain readable
				e.judge(r, "archives", d)
			}
		}
	}
	if !e.Has(s3Lifecycle, doctor.Warn) && !e.Failed(s3Lifecycle) {
		do := ""
		if strings.HasPrefix(e.server, "SeaweedFS") {
			do = "check that fs.configure in weed shell shows no ttl for the prefix: a ttl also deletes held locks, and the S3 API may not report it"
		}
		e.Found(s3Lifecycle, doctor.Pass, "", do, "no lifecycle rule deletes a lock that is in use")
	}
}

// longestPeriod is the longest time for which the S3 backend keeps a claim.
const longestPeriod = 365 * day

const day = 24 * time.Hour

// countsFromLastWrite reports whether a renewal is known to restart the days of a rule.
func (e *exam) countsFromLastWrite() bool {
	return e.server == "AmazonS3" || strings.HasPrefix(e.server, "MinIO")
}

// judge records a finding if the lifecycle rule r can delete or archive a live lock at deadline d. The
// argument does is the rule's action: "deletes" or "archives".
func (e *exam) judge(r rule, does string, d deadline) {
	const keepAway = "exclude the prefix from the rule"
	if d.Date != "" {
		e.Found(s3Lifecycle, doctor.Warn, "", keepAway, "starting on %.10s, the rule %q %s every lock, even one that is held", d.Date, r.ID, does)
		return
	}
	if d.Days == nil { // the rule only removes delete markers
		return
	}
	safe, after := time.Duration(min(*d.Days, 10_000)-1)*day, plain.Count(*d.Days, "day", "days")
	switch do := "set the rule to a day more than your longest TTL or period, or " + keepAway; {
	case does == "archives":
		e.Found(s3Lifecycle, doctor.Warn, "", keepAway, "the rule %q archives a lock %s after its last write, unless the server exempts small objects. An archived lock can't be read or acquired", r.ID, after)
	case strings.HasPrefix(e.server, "SeaweedFS"):
		e.Found(s3Lifecycle, doctor.Fail, "", keepAway+", and delete the lock objects while no lock is held",
			"SeaweedFS counts from an object's first write, so the rule %q deletes a lock after %s, even one that is held and renewed", r.ID, after)
	case !e.countsFromLastWrite() && safe >= e.TTL:
		e.Found(s3Lifecycle, doctor.Warn, "", keepAway+", unless your server counts from the last write, as AWS and MinIO do",
			"the rule %q deletes a lock after %s, which could be a live lock with a period of more than %s, or any held lock if the server counts from the first write, as SeaweedFS does",
			r.ID, after, plain.Count(*d.Days-1, "day", "days"))
	case safe < e.TTL:
		e.Found(s3Lifecycle, doctor.Warn, "", do, "the rule %q deletes a lock %s after its last write, which could be a live lock with the TTL %s", r.ID, after, plain.Duration(e.TTL))
	case safe < longestPeriod:
		e.Found(s3Lifecycle, doctor.Warn, "", "no action is needed if all your periods are shorter; otherwise "+do,
			"the rule %q deletes a lock %s after its last write, which could be a live lock with a period of more than %s", r.ID, after, plain.Count(*d.Days-1, "day", "days"))
	}
}
