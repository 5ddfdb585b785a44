package database

import (
	"context"
	"database/sql"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestMain(m *testing.M) { os.Exit(testserver.Run(m)) }

// expect compares the addresses of one name, and returns the last finding.
func expect(t *testing.T, want []doctor.Status, addresses ...string) (last doctor.Finding) {
	t.Helper()
	u, err := storeurl.Parse("mysql://root@localhost:1/test?timeout=1m", MySQL().Opener)
	if err != nil {
		t.Fatal(err)
	}
	lookup := func(context.Context, storeurl.Host) (list []storeurl.Host) {
		for _, address := range addresses {
			at := netip.MustParseAddrPort(address)
			list = append(list, storeurl.Host{Name: at.Addr().String(), Port: int(at.Port())})
		}
		return list
	}
	var e *exam
	polltest.Until(t, "an answer from each address", func() bool {
		e = &exam{Exam: &doctor.Exam{Options: doctor.Options{Probe: true, Lookup: lookup}, URL: u, Report: new(doctor.Report)}}
		e.twoMySQLServers(t.Context())
		return !slices.ContainsFunc(e.Report.Findings, func(f doctor.Finding) bool { return strings.Contains(f.What, "deadline") })
	})
	var got []doctor.Status
	for _, last = range e.Report.Findings {
		got = append(got, last.Status)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v: got %+v, want %v", addresses, e.Report.Findings, want)
	}
	if e.Probe == e.Failed(sqlRole) {
		t.Errorf("%v: got a probe: %v, want one only for one database", addresses, e.Probe)
	}
	return last
}

var fails = []doctor.Status{doctor.Fail}

func connect(t *testing.T, addr string) *sql.DB {
	db, err := sql.Open("mysql", "root@tcp("+addr+")/")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// ask runs statements on a server, and returns the value that the last one selects, if any.
func ask(t *testing.T, addr string, statements ...string) (value string) {
	t.Helper()
	db := connect(t, addr)
	defer db.Close()
	for _, s := range statements {
		if err := db.QueryRow(s).Scan(&value); err != nil && !errors.Is(err, sql.ErrNoRows) {
			t.Fatalf("%s: %v", s, err)
		}
	}
	return value
}

func TestTheAddressesOfTwoDatabasesFail(t *testing.T) {
	t.Parallel()
	maria, my := testserver.SharedMariaDB(t).Addr, testserver.SharedMySQL(t).Addr
	for one, other := range map[string]string{maria: my, my: maria} {
		alias := testserver.StartProxy(t, one)
		expect(t, nil, one, alias.Addr)
		if f := expect(t, fails, one, alias.Addr, other); !strings.Contains(f.What, "("+one+") and localhost:1 ("+other+")") {
			t.Errorf("got %q, want both addresses", f.What)
		}
		alias.Refuse()
		expect(t, []doctor.Status{doctor.Warn, doctor.Fail}, alias.Addr, one, other)
	}
}

func TestTheAddressOfAReplicaIsNoSecondStore(t *testing.T) {
	t.Parallel()
	primary, replica := testserver.StartMariaDB(t, "--log-bin=changes", "--server-id=1").Addr, testserver.StartMariaDB(t, "--server-id=2").Addr
	host, port, _ := net.SplitHostPort(primary)
	ask(t, replica, "CHANGE MASTER TO master_host='"+host+"', master_port="+port+", master_user='root', master_use_gtid=slave_pos", "START SLAVE")
	end := ask(t, primary, "CREATE TABLE test.filler (n int)", "SELECT @@gtid_binlog_pos")
	polltest.Until(t, "the replica has caught up", func() bool { return ask(t, replica, "SELECT @@gtid_slave_pos") == end })
	expect(t, nil, primary, replica)
	ask(t, replica, "SET GLOBAL read_only = 1", "STOP SLAVE")
	expect(t, nil, primary, replica)
	ask(t, replica, "SET GLOBAL read_only = 0")
	expect(t, fails, primary, replica)
	if got := ask(t, primary, "SELECT @@gtid_binlog_pos"); got != end {
		t.Errorf("got the binary log at %s, want no write after %s", got, end)
	}
}

func TestTheAddressesOfGaleraAreOneStore(t *testing.T) {
	t.Parallel()
	nodes := testserver.StartGalera(t)
	second := connect(t, nodes[1].Addr)
	polltest.UntilNil(t, "the second node has joined", func() error {
		return second.QueryRow("SELECT 1 FROM information_schema.global_status WHERE variable_name = 'wsrep_local_state_comment' AND variable_value = 'Synced'").Scan(new(int))
	})
	expect(t, nil, nodes[0].Addr, nodes[1].Addr)
	expect(t, fails, nodes[0].Addr, testserver.SharedMariaDB(t).Addr)
}

func TestOnlyAClusterWithSeveralWritersHasAnID(t *testing.T) {
	const galera, group = "wsrep_on=ON wsrep_cluster_state_uuid=id ", "group_replication_group_name=id "
	for _, c := range []struct {
		values, id string
		err        error
	}{
		{"", "", nil},
		{"wsrep_on=OFF wsrep_ready=OFF wsrep_cluster_size=0", "", nil},
		{galera + "wsrep_ready=ON wsrep_cluster_size=2", "id", nil},
		{galera + "wsrep_ready=ON wsrep_cluster_size=1", "", nil},
		{galera + "wsrep_ready=OFF wsrep_cluster_size=3", "", errGrantsNothing},
		{group + "group_replication_single_primary_mode=OFF", "id", nil},
		{group + "group_replication_single_primary_mode=ON", "", nil},
	} {
		values := make(map[string]string)
		for pair := range strings.FieldsSeq(c.values) {
			name, value, _ := strings.Cut(pair, "=")
			values[name] = value
		}
		if id, err := clusterOf(values); id != c.id || !errors.Is(err, c.err) {
			t.Errorf("%s: got %q, %v, want %q, %v", c.values, id, err, c.id, c.err)
		}
	}
}
