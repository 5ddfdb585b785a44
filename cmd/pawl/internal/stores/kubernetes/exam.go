package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/kubename"
	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/internal/storehttp"
	"github.com/pawlock/pawl/kubernetes"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
)

// patience is the timeout for one request.
const patience = 10 * doctor.Patience

type exam struct {
	*doctor.Exam
	cluster *kubeconfig.Cluster
	http    *storehttp.Client
	names   []string // of the Leases to which the Role limits locks; nil if it names none
}

func examine(ctx context.Context, of *doctor.Exam) error {
	cluster, err := connect(of.URL)
	if err != nil {
		return unusable(err)
	}
	defer cluster.Close()
	backend, err := kubernetes.New(cluster.Client, cluster.Server, of.URL.Path)
	if err != nil {
		return unusable(err)
	}
	defer backend.Close()
	look := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		_, err := backend.Inspect(ctx, "pawl-doctor", driver.Query{Limit: 1, AllowStale: true})
		return err
	}
	e := &exam{Exam: of, cluster: cluster, http: storehttp.New(cluster.Client)}
	if err = look(ctx); err == nil || errors.Is(err, fs.ErrPermission) {
		e.findNames(ctx)
	}
	if e.names != nil {
		look = e.readNamed
	} else if err != nil { // the error names the denied verb, or the missing namespace
		return inCluster{err, describe(cluster)}
	}
	e.name()
	e.version(ctx)
	e.rights(ctx)
	e.keys(ctx)
	e.Timed(ctx, look)
	e.guarantees()
	return nil
}

// unusable wraps a kubeconfig error in the driver errors that determine the exit code. pawl doctor then
// exits with the same code as the other commands do for that kubeconfig.
func unusable(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %w", driver.ErrRefused, err)
	}
	return fmt.Errorf("%w: %w: %v", driver.ErrRefused, driver.ErrUnsupported, err)
}

// An inCluster adds the cluster's name to an error, because using the wrong cluster is a likely cause.
type inCluster struct {
	error
	cluster string
}

// Error implements the error interface.
func (e inCluster) Error() string { return e.error.Error() + "; this is " + e.cluster }

// Unwrap returns the store's error.
func (e inCluster) Unwrap() error { return e.error }

// Advised marks the message as one that the CLI must print in full.
func (inCluster) Advised() {}

// findNames looks for resourceNames in the user's Roles.
func (e *exam) findNames(ctx context.Context) {
	for _, verb := range []string{"patch", "get"} {
		if e.names == nil {
			e.names = kubename.Permitted(ctx, e.http, e.cluster.Server, e.URL.Path, verb)
		}
	}
	if e.names != nil && e.Probe {
		e.Probe = false
		e.Found("PROBE", doctor.Unknown, "", "", "the Role's resourceNames don't allow a separate test lock")
	}
}

// readNamed reads a Lease that the Role names. It need not exist.
func (e *exam) readNamed(ctx context.Context) error {
	_, err := e.ask(ctx, http.MethodGet, "/apis/coordination.k8s.io/v1/namespaces/"+e.URL.Path+"/leases/"+url.PathEscape(e.names[0]), "", new(struct{}))
	if a, ok := errors.AsType[*storehttp.Answer](err); ok && a.Status == http.StatusNotFound {
		return nil
	}
	return err
}

// allowed reports whether the user has verb for all Leases, or for all that the Role names.
func (e *exam) allowed(ctx context.Context, verb string) (bool, error) {
	names := e.names
	if names == nil || verb == "create" { // the server decides about a create before it reads the name
		names = []string{""}
	}
	for _, name := range names {
		var review struct{ Status struct{ Allowed bool } }
		question := fmt.Sprintf(`{"apiVersion":"authorization.k8s.io/v1","kind":"SelfSubjectAccessReview",
			"spec":{"resourceAttributes":{"namespace":%q,"group":"coordination.k8s.io","resource":"leases","verb":%q,"name":%q}}}`, e.URL.Path, verb, name)
		if _, err := e.ask(ctx, http.MethodPost, "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", question, &review); err != nil || !review.Status.Allowed {
			return false, err
		}
	}
	return true, nil
}

func (e *exam) name() {
	do := ""
	if context := e.cluster.Context; context != "" && e.URL.Get("context") == "" {
		do = "the current context can differ between machines: add context=" + percent.Encode(context, "%?&#") + " to the URL"
	}
	e.Found(clusterCheck, doctor.Pass, "", do, "the locks are in the namespace %s of %s", e.URL.Path, describe(e.cluster))
}

// version checks the server's version, and checks its clock with the Date header of the same response.
func (e *exam) version(ctx context.Context) {
	var version struct{ GitVersion string }
	clock := doctor.ReadClock(func() (time.Time, error) { return e.ask(ctx, http.MethodGet, "/version", "", &version) })
	e.Report.Kind = strings.TrimSpace("Kubernetes " + version.GitVersion)
	var major, minor int
	switch _, err := fmt.Sscanf(version.GitVersion, "v%d.%d", &major, &minor); {
	case err != nil:
		e.Found(versionCheck, doctor.Unknown, "", "", "the server does not report its version")
	case major == 1 && minor < 25:
		e.Found(versionCheck, doctor.Warn, "", "upgrade to 1.25 or later before pawl shares a Lease with client-go", "the server is %s", version.GitVersion)
	default:
		e.Found(versionCheck, doctor.Pass, "", "", "the server is %s", version.GitVersion)
	}
	if clock.Err != nil {
		e.Found(clockCheck, doctor.Unknown, "", "", "the server does not report its time: %v", clock.Err)
		return
	}
	// The Date header is truncated to whole seconds, so the server's clock may be up to a second further
	// ahead than measured. Raise the offset's upper bound by that much.
	clock.Off += time.Second
	e.Agrees(clockCheck, "", clock)
}

// rights checks that the user may use each verb on Leases. It sends access reviews, which store
// nothing.
func (e *exam) rights(ctx context.Context) {
	var missing, costs []string
	status := doctor.Pass
	for _, verb := range []struct{ name, without string }{
		{"get", ""}, {"create", ""}, {"patch", ""},
		{"watch", "waiters are not notified"}, {"list", "pawl ls fails"}, {"delete", "unused Leases are not removed"},
	} {
		if e.names != nil && (verb.name == "list" || verb.name == "delete") {
			continue // a few fixed Leases need no removal
		}
		switch allowed, err := e.allowed(ctx, verb.name); {
		case err != nil:
			e.Found(rightsCheck, doctor.Unknown, "", "try pawl doctor --probe", "can't check the user's permissions: %v", err)
			return
		case allowed:
			continue
		case verb.without == "":
			status, costs = doctor.Fail, []string{"locks don't work"}
		case status != doctor.Fail:
			status, costs = doctor.Warn, append(costs, verb.without)
		}
		missing = append(missing, verb.name)
	}
	if missing == nil && e.names != nil {
		e.Found(rightsCheck, doctor.Pass, "", "", "the user may lock %q, and the resourceNames of the Role forbid all other keys", e.names)
		return
	}
	do := "add those verbs to the user's Role, for leases in the API group coordination.k8s.io"
	if e.names != nil {
		do += fmt.Sprintf(", with the resourceNames %q; create needs a rule without resourceNames", e.names)
	}
	if missing == nil {
		e.Found(rightsCheck, doctor.Pass, "", "", "the user may get, create, patch, watch, list and delete Leases")
		return
	}
	e.Found(rightsCheck, status, "", do, "the user may not %s Leases, so %s", strings.Join(missing, ", "), strings.Join(costs, ", and "))
}

const manyLeases = 5000

// keys counts all Leases in the namespace, not only pawl's, because the server reports a count only
// for a list without a selector.
func (e *exam) keys(ctx context.Context) {
	var list struct {
		Items    []struct{}
		Metadata struct {
			Continue           string
			RemainingItemCount int64
		}
	}
	switch _, err := e.ask(ctx, http.MethodGet, "/apis/coordination.k8s.io/v1/namespaces/"+e.URL.Path+"/leases?limit=1", "", &list); {
	case e.names != nil && errors.Is(err, fs.ErrPermission):
		e.Found(keysCheck, doctor.Pass, "", "", "the Role allows only a fixed number of keys")
	case err != nil:
		e.Found(keysCheck, doctor.Unknown, "", "", "can't list the Leases: %v", err)
	case list.Metadata.Continue != "" && list.Metadata.RemainingItemCount == 0:
		e.Found(keysCheck, doctor.Unknown, "", "", "the server does not report the number of Leases")
	default:
		e.Keys(keysCheck, int64(len(list.Items))+list.Metadata.RemainingItemCount, manyLeases, "Leases in the namespace",
			"a released key stays for a day in etcd, which the whole cluster depends on", doctor.FewerKeys+", or use another store")
	}
}

// ask sends a request, decodes the JSON response into its last argument, and returns the response's
// Date header.
func (e *exam) ask(ctx context.Context, method, path, body string, into any) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	a, err := e.http.Do(ctx, storehttp.Request{Method: method, URL: e.cluster.Server + path, Header: http.Header{"Content-Type": {"application/json"}}, Body: []byte(body)})
	switch {
	case err != nil:
		return time.Time{}, err
	case a.Status/100 != 2:
		return time.Time{}, a
	}
	if err := json.Unmarshal(a.Body, into); err != nil {
		return time.Time{}, err
	}
	return http.ParseTime(a.Header.Get("Date"))
}

func (e *exam) guarantees() {
	const fenced = "the last token is in the Lease"
	durable := doctor.Holds("etcd has each grant on disk before the server responds")
	e.Conclude([4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Holds("if the clients' clocks agree"), Fencing: doctor.Holds(fenced), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: durable, Fencing: doctor.Holds(fenced), Liveness: doctor.Holds("when an API server is back")},
		{Fault: doctor.Failover, Exclusion: doctor.Holds("a majority of the etcd members has each grant"), Fencing: doctor.Holds(fenced),
			Liveness: doctor.Cell{Answer: doctor.Unsure, Why: "Kubernetes does not report how many servers its control plane has"}},
		{Fault: doctor.Partition, Exclusion: doctor.Holds("a minority of the etcd members can't grant locks"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach a working API server")},
	}, durable, doctor.Holds(doctor.FairOrder+", among pawl clients"), doctor.Cell{Answer: doctor.Unsure, Why: "Kubernetes does not report how many members its etcd has: ask the cluster's operator"})
}
