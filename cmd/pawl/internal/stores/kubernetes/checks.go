package kubernetes

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	clusterCheck = "KUBERNETES-CLUSTER"
	versionCheck = "KUBERNETES-VERSION"
	rightsCheck  = "KUBERNETES-RIGHTS"
	clockCheck   = "KUBERNETES-CLOCK"
	keysCheck    = "KUBERNETES-KEYS"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: clusterCheck, What: "which cluster stores the locks", Text: `
kubernetes://NAMESPACE does not specify a cluster. pawl uses the kubeconfig's current context, or its own pod's cluster. The current context can differ
between machines, and changes with kubectl config use-context. Locks in two clusters don't exclude each other.

Make sure that this check reports the same server on all machines. Outside a pod, set the context in the URL: kubernetes://NAMESPACE?context=NAME.`},

		{ID: versionCheck, What: "the API server records when another program renews a Lease", Text: `
A new pawl process treats a client-go Lease as expired only if it has expired by both the server's clock and the clients' clocks. Before Kubernetes 1.25 the
server does not record the time of each renewal, so one wrong client clock can make pawl acquire a Lease that client-go still holds. Locks that only pawl
clients use are not affected.`},

		{ID: rightsCheck, What: "the user has the permissions for Leases in the namespace", Text: `
Locks need the verbs get, create and patch. pawl also uses watch to wake waiters immediately, list for pawl ls, and list and delete to remove its unused Leases.

    kubectl -n NAMESPACE create role pawl --resource leases.coordination.k8s.io --verb get,create,patch,watch,list,delete
    kubectl -n NAMESPACE create rolebinding pawl --role pawl --serviceaccount NAMESPACE:ACCOUNT

If the Role has resourceNames, the doctor checks those Leases, and does not require list and delete. The verb create needs a rule without resourceNames.`},

		{ID: clockCheck, What: "the clocks of the API server and of this machine agree", Text: `
A new process treats a lock as expired only if it has expired by both the servers' clocks and the clients' clocks. If only one side is wrong, no lock
expires early, but a dead holder's lock or a period can expire late. If both sides are wrong, a lock can expire early.

The server reports its time in whole seconds, so the doctor can't detect a smaller skew.`},

		{ID: keysCheck, What: "Leases of released keys are not piling up", Text: `
A released key's Lease stays for a day, in the cluster's etcd and in each API server's memory. If that etcd fills up, the whole cluster rejects
writes. The doctor warns at 5,000 Leases in the namespace, which you reach with one new key every 17 seconds.

Use a fixed number of keys, or another store. Unless the Role has list and delete, pawl can't remove the Leases. A quota protects the cluster:

    kubectl -n NAMESPACE create quota leases --hard count/leases.coordination.k8s.io=10000`},
	}
}
