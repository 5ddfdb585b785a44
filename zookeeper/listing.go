package zookeeper

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/go-zookeeper/zk"
)

// A listing is the names below a key in order of arrival, as one read has shown them. After that
// only the store's answers add or drop a name. No watch changes a listing.
//
// A server sends all names or none. If each claim of a crowd asked for them, the cost of the crowd
// would grow with its square. So they share a listing for as long as the key's node shows that
// nobody else has created a node since.
//
// An old listing alone is not enough, although nobody joins ahead of a claim. A holder that moves
// to another process gets a new name, and would look as if it had left.
type listing struct {
	czxid int64 // of the key's node

	mu      sync.Mutex        // guards the rest; is taken after that of the backend
	created uint32            // how many children that node had ever had, and so the next number
	names   []numbered        // in order
	numbers map[string]uint64 // of the first node of each claim, by namePrefix
	repeats map[string]bool   // the claims with more than one node, by namePrefix
	early   map[uint64]string // added before a name with a lower number
}

type numbered struct {
	number uint64
	name   string
}

// lastNumber is where the counter of a key is near its end. At its end it stops counting.
const lastNumber = 2e9

// newListing returns nil if the names don't tell the order. st is that of the key, from the same answer.
func newListing(names []string, st *zk.Stat) *listing {
	list, ok := inOrder(names)
	if !ok {
		return nil
	}
	s := &listing{
		czxid: st.Czxid, created: created(st), names: list[:0],
		numbers: make(map[string]uint64, len(list)), repeats: make(map[string]bool), early: make(map[uint64]string),
	}
	for _, n := range list {
		s.push(n)
	}
	return s
}

// push puts n at the end. It is called with mu held, or by newListing.
func (s *listing) push(n numbered) {
	s.names = append(s.names, n)
	prefix := prefixOf(n.name)
	if _, ok := s.numbers[prefix]; ok {
		s.repeats[prefix] = true
	} else {
		s.numbers[prefix] = n.number
	}
}

// created returns how many children a node has ever had. Cversion is the creations plus the
// deletions, and NumChildren the creations minus the deletions.
func created(st *zk.Stat) uint32 { return (uint32(st.Cversion) + uint32(st.NumChildren)) / 2 }

// complete reports whether s has the name of each node that was below the key when that had st,
// unless the node is gone now. Then s is as good as a listing that is asked for after st.
//
// That must include a claim that has moved to another session, because its old name is gone. A
// move creates a node, so it counts.
func (s *listing) complete(st *zk.Stat) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.czxid == st.Czxid && created(st) <= s.created && s.created < lastNumber
}

// surplus returns how many of the names were gone when the key had st.
func (s *listing) surplus(st *zk.Stat) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	later := int(s.created) - int(created(st))
	return max(len(s.names)-later-int(st.NumChildren), 0)
}

// A front is the nodes of a listing that decide on a claim.
type front struct {
	*listing
	near     []string // the first node of the claim, after the one right ahead; nil if it has none
	end      uint64   // the number at which those begin
	repeated bool     // the claim has further nodes
}

// front returns the front of the claim id. A claim without a node is behind all.
func (s *listing) front(id string) *front {
	prefix := namePrefix(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	number, ok := s.numbers[prefix]
	if !ok {
		return &front{listing: s, end: math.MaxUint64}
	}
	i, _ := s.index(number)
	near := s.names[max(i-1, 0) : i+1]
	return &front{s, namesOf(near), near[0].number, s.repeats[prefix]}
}

// between returns the first size names with a number of at least from, and below to. It also
// returns the from of the next call, and how many names are left for that.
func (s *listing) between(from, to uint64, size int) (names []string, next uint64, left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, _ := s.index(from)
	end, _ := s.index(to)
	if end-first <= size {
		return namesOf(s.names[first:end]), to, 0
	}
	return namesOf(s.names[first : first+size]), s.names[first+size].number, end - first - size
}

// add is called when a Create has made the node called name. s may be nil.
//
// The number of a node is how many children the key had ever had before it. So a name counts only
// when all lower numbers do. A gap is a node of another session, and then s is never complete again.
func (s *listing) add(name string) {
	number, ok := numberOf(name)
	if s == nil || !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.early[number] = name
	for next := uint64(s.created); s.early[next] != ""; next++ {
		s.push(numbered{next, s.early[next]})
		delete(s.early, next)
		s.created++
	}
}

// drop is called when the store has said that the node called name is gone. s may be nil.
func (s *listing) drop(name string) {
	number, ok := numberOf(name)
	if s == nil || !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i, found := s.index(number); found && s.names[i].name == name { // a claim that moves keeps its number
		copy(s.names[1:], s.names[:i]) // the part ahead is mostly the short one
		s.names = s.names[1:]
		delete(s.numbers, prefixOf(name))
	}
}

// index returns where number is, or would be. It is called with mu held.
func (s *listing) index(number uint64) (int, bool) {
	return slices.BinarySearchFunc(s.names, number, func(n numbered, number uint64) int { return cmp.Compare(n.number, number) })
}

// inOrder returns names in order of arrival, or false if they don't tell it. They don't if
// another library has made one, or if the counter of the key is near its end.
func inOrder(names []string) ([]numbered, bool) {
	list := make([]numbered, len(names))
	for i, name := range names {
		n, ok := numberOf(name)
		if !ok {
			return nil, false
		}
		list[i] = numbered{n, name}
	}
	slices.SortFunc(list, func(x, y numbered) int { return cmp.Compare(x.number, y.number) })
	for i := 1; i < len(list); i++ {
		if list[i].number == list[i-1].number {
			return nil, false
		}
	}
	return list, true
}

func numberOf(name string) (uint64, bool) {
	at := max(len(name)-10, 0)
	n, err := strconv.ParseUint(name[at:], 10, 64)
	return n, err == nil && n < lastNumber && strings.HasSuffix(name[:at], "-lock-")
}

// prefixOf returns the namePrefix of the claim that has the node called name.
func prefixOf(name string) string {
	return name[:min(len("_c_01234567-0123-0123-0123-"), len(name))]
}

func namesOf(list []numbered) []string {
	names := make([]string, len(list))
	for i, n := range list {
		names[i] = n.name
	}
	return names
}
