package mysqlhosts

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/onestore"
)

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
		{galera + "wsrep_ready=OFF wsrep_cluster_size=3", "", onestore.ErrGrantsNothing},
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
