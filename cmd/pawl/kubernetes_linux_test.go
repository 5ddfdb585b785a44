package main

import (
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"go.yaml.in/yaml/v3"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A script gets only these environment variables, and not the real home directory, so it can't find a
// cluster that is configured on this machine.
func TestCommandsOnKubernetes(t *testing.T) {
	t.Parallel()
	testserver.SharedKubernetes(t) // skips the test if Kubernetes is unavailable
	kubectl := testserver.Conda(t, "kubernetes", "kubectl")
	params := scripts("testdata/kubernetes")
	params.Condition = func(string) (bool, error) { return hasNamespaces(), nil }
	params.Setup = func(env *testscript.Env) error {
		k := testserver.SharedKubernetes(env.T().(testing.TB))
		ns := k.Namespace()
		token := func(verbs ...string) string { return k.Token(ns, k.Account(ns, verbs...), "get") }
		all := token("get", "create", "patch", "watch", "list", "delete")
		env.Setenv("TOKEN", all)
		env.Setenv("KUBECONFIG", k.Kubeconfig(all))
		env.Setenv("LEAST", k.Kubeconfig(token("get", "create", "patch")))
		env.Setenv("READER", k.Kubeconfig(token("get")))
		env.Setenv("ADMIN", k.Kubeconfig(testserver.KubernetesAdmin))
		env.Setenv("PLUGIN", k.KubeconfigOf(`{"exec":{"apiVersion":"client.authentication.k8s.io/v1","interactiveMode":"Never",
			"command":"sh","args":["`+env.WorkDir+`/plugin"]}}`))
		env.Setenv("NS", ns)
		env.Setenv("PAWL_URL", "kubernetes://"+ns)
		env.Setenv("KUBECTL", kubectl)
		env.Setenv("CA", k.Certs.CA)
		env.Setenv("PORT", strings.TrimPrefix(k.Addr, "127.0.0.1:"))
		env.Setenv("CLOSED", testserver.FreePort(t))
		env.Setenv("GORACE", quickEnd)
		env.Setenv("HOME", env.WorkDir)
		return nil
	}
	testscript.Run(t, params)
}

// The server accepts the manifests, and the command runs under their Role.
func TestTheCronJobOfTheDocumentsRunsOncePerPeriod(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	ns := k.Namespace()
	k.Kubectl(read(t, "../../examples/nightly/manifests.yaml"), "-n", ns, "apply", "-f", "-")
	var pod struct {
		Account    string `yaml:"serviceAccountName"`
		Containers []struct {
			Command []string
			Env     []struct{ Name, Value string }
		}
	}
	if err := yaml.Unmarshal([]byte(k.Kubectl("", "-n", ns, "get", "cronjob", "nightly", "-o", "jsonpath={.spec.jobTemplate.spec.template.spec}")), &pod); err != nil {
		t.Fatal(err)
	}
	c := pod.Containers[0]
	if len(c.Env) != 2 || c.Env[0].Name != "NAMESPACE" || c.Env[1].Name != "PAWL_URL" {
		t.Fatalf("got the variables %v, want NAMESPACE and then PAWL_URL", c.Env)
	}
	url := strings.Replace(c.Env[1].Value, "$(NAMESPACE)", ns, 1) + "?kubeconfig=" + k.Kubeconfig(k.Token(ns, pod.Account, "get"))
	for _, want := range []bool{true, false} {
		args := append(c.Command[1:len(c.Command)-1:len(c.Command)-1], "echo", "the report")
		if code, out := ask(t, url, args...); code != 0 || strings.Contains(out, "the report") != want {
			t.Errorf("got %d and %q, want 0, and the report to run: %v", code, out, want)
		}
	}
}
