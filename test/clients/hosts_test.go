package clients

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// save writes a file into dir. Its first line is a comment with its name.
func save(t *testing.T, dir, code string) {
	t.Helper()
	path := filepath.Join(dir, strings.Fields(code)[1])
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(code), 0o600))
}

const djangoSettings = `# settings.py
SECRET_KEY, ALLOWED_HOSTS, ROOT_URLCONF, INSTALLED_APPS = "test", ["*"], "urls", ["shop"]
DEFAULT_AUTO_FIELD, TIME_ZONE = "django.db.models.AutoField", "UTC"
LOGGING = {"version": 1, "disable_existing_loggers": False,
    "handlers": {"stderr": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["stderr"]}}
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "ATOMIC_REQUESTS": True, "CONN_MAX_AGE": None,
    "USER": "postgres", "HOST": "127.0.0.1", "PORT": %s, "NAME": %q}}
TESTING, PAWL_URL = False, %q
`

const djangoURLs = `# urls.py
from django.urls import path
from shop.views import JsonResponse, increment, locks
urlpatterns = [path("<int:pk>", increment), path("wrong", locks.mutex("k")(lambda request: JsonResponse({})))]
`

const djangoApplication = `# wsgi.py
from django.core import management, wsgi
from django.db import connection
application = wsgi.get_wsgi_application()
import urls
management.call_command("migrate")
connection.close()
`

const djangoModels = `# shop/models.py
from django.db import models
class Counter(models.Model):
    value = models.IntegerField(default=0)
`

const djangoMigration = `# shop/migrations/0001_initial.py
from django.db import migrations
class Migration(migrations.Migration):
    operations = [migrations.RunSQL("CREATE TABLE shop_counter (id int PRIMARY KEY, value int)")]
`

func TestTheGuideForDjango(t *testing.T) {
	t.Parallel()
	for _, module := range []string{"django", "gunicorn", "psycopg2"} {
		requireModule(t, module)
	}
	db, source := emptyDatabase(t, fencesql.PostgreSQL, "UTF8")
	u, err := url.Parse(source)
	must(t, err)
	address, guide := "127.0.0.1:"+testserver.FreePort(t), blocks(t, "guides/django.md", "python", "# shop/")
	cmd := python(t, debian, "-m", "gunicorn", "--preload", "--workers=4", "--timeout=0", "--bind", address, "wsgi")
	cmd.Dir, cmd.Env = t.TempDir(), append(cmd.Env, "DJANGO_SETTINGS_MODULE=settings")
	for _, code := range []string{
		fmt.Sprintf(djangoSettings, u.Port(), u.Path[1:], startOnRedis(t)), djangoURLs, djangoApplication, djangoModels, djangoMigration,
		"# shop/__init__.py", "# shop/migrations/__init__.py", change(t, guide[0], `5, "max_hold": 20`, `600, "max_hold": 600`), guide[1], guide[2],
	} {
		save(t, cmd.Dir, code)
	}
	server := startScript(t, cmd)
	server.await("Listening at")
	var users sync.WaitGroup
	for range 8 {
		users.Go(func() {
			for range 25 {
				resp, err := http.Post("http://"+address+"/1", "", nil)
				if err != nil {
					t.Error(err)
					return
				}
				resp.Body.Close()
			}
		})
	}
	users.Wait()
	const refusal = "released before Django commits"
	var value int
	if err := db.QueryRow("SELECT value FROM shop_counter").Scan(&value); value != 200 || strings.Contains(server.out.String(), refusal) {
		t.Errorf("got %d and %v, want 200 and no refusal", value, err)
	}
	resp, err := http.Get("http://" + address + "/wrong")
	must(t, err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusInternalServerError {
		t.Errorf("got %s from a view that locks inside its transaction, want 500", resp.Status)
	}
	server.await(refusal)
}

func TestUnderUWSGI(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "uwsgi", "uwsgi_python3")
	dir, redis := t.TempDir(), testserver.StartRedis(t, testserver.RedisOptions{})
	save(t, dir, `# app.py
import pawlock
client = pawlock.Client("redis://`+redis.Addr+`")
def application(request, respond):
    client.mutex(request["PATH_INFO"][1:], ttl=9).acquire()
    respond("200 OK", [])
    return []
`)
	run := func(flags ...string) (*script, string) {
		address := "127.0.0.1:" + testserver.FreePort(t)
		cmd := exec.CommandContext(t.Context(), "uwsgi_python3", append(flags, "--master", "--need-app", "--http-socket", address, "--wsgi-file", "app.py")...)
		cmd.Dir, cmd.Env = dir, append(python(t, debian).Env, "PATH="+filepath.Dir(pawl)+":/usr/bin")
		return startScript(t, cmd), "http://" + address
	}
	server, _ := run()
	server.await("start it with --enable-threads")

	server, base := run("--enable-threads", "--lazy-apps", "--max-requests=2", "--min-worker-lifetime=0", "--worker-reload-mercy=3600")
	server.await("ready in")
	get(t, base+"/a")
	awaitRenewal(t, redis, short, "a")
	get(t, base+"/b")
	server.await("Respawned uWSGI worker")
}
