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

// A listing caches the names of a key's child nodes in queue order. It starts from one read. After
// that, only responses to requests add or remove a name, and never a watch event.
//
// ZooKeeper can only list all children of a node. If each claim of a [waiterGroup] did that, the cost
// would be quadratic. The group therefore shares one listing, for as long as the container node's Stat
// shows that nobody else has created a child.
//
// That check is needed although no claim is inserted ahead of another. A holder that moves to another
// session gets a new node name, so in an outdated listing it would seem to have left.
type listing struct {
	czxid int64 // the czxid of the key's container node, which changes if that node is recreated

	mu      sync.Mutex        // guards the fields below; lock backend.mu first if both are needed
	created uint32            // how many children the container node has ever had, which is the next sequence number
	names   []numbered        // sorted by sequence number
	numbers map[string]uint64 // the sequence number of each claim's first node, by namePrefix
	repeats map[string]bool   // the claims with more than one node, by namePrefix
	early   map[uint64]string // names that add holds back until all lower sequence numbers have been added
}

type numbered struct {
	number uint64
	name   string
}

// Sequence numbers of lastNumber and above are not trusted to give the queue order. They are near the
// maximum of the server's counter, where the numbers stop increasing.
const lastNumber = 2e9

// newListing returns a listing of names, or nil if they can't be sorted (see [inOrder]). st is the
// container node's Stat from the same response.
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

// push appends n to the listing. The caller must hold mu, unless it is newListing.
func (s *listing) push(n numbered) {
	s.names = append(s.names, n)
	prefix := prefixOf(n.name)
	if _, ok := s.numbers[prefix]; ok {
		s.repeats[prefix] = true
	} else {
		s.numbers[prefix] = n.number
	}
}

// created returns how many children a node has ever had. Cversion counts creations plus deletions, and
// NumChildren is creations minus deletions, so their sum is twice the creations.
func created(st *zk.Stat) uint32 { return (uint32(st.Cversion) + uint32(st.NumChildren)) / 2 }

// complete reports whether s includes every child that existed when the container node's Stat was st,
// except those deleted since. If so, s can replace a new request for the children.
//
// If a claim has moved to another session since s was read, s lacks its new name. complete detects
// that too, because the move creates a node, which st counts.
func (s *listing) complete(st *zk.Stat) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.czxid != st.Czxid, // the container node was recreated
		created(st) > s.created, // a child was created that s lacks
		s.created >= lastNumber: // the counter may have stopped
		return false
	}
	return true
}

// surplus returns how many names in s belong to nodes that were already deleted when the container
// node's Stat was st.
func (s *listing) surplus(st *zk.Stat) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	later := int(s.created) - int(created(st))
	return max(len(s.names)-later-int(st.NumChildren), 0)
}

// A front locates one claim in a listing, so that [backend.readFront] can read the nodes that may
// block it.
type front struct {
	*listing
	near     []string // the node directly ahead, if any, and then the claim's first node; nil if the claim has no node
	end      uint64   // the sequence number of near[0]
	repeated bool     // the claim has more than one node
}

// front locates the claim id in s. A claim without a node counts as last in the queue.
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
	return &front{listing: s, near: namesOf(near), end: near[0].number, repeated: s.repeats[prefix]}
}

// between returns up to size names whose sequence numbers are in the range [from, to). next is where
// the following page starts, and left is how many names of the range remain.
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

// add records a node that this session has created. s may be nil.
//
// A node's sequence number is the count of children created before it, so the name is held back until
// s has all lower numbers. A lasting gap means that another session has created a node, and
// [listing.complete] is false from then on.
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

// drop removes name, after a response has shown that its node is gone. s may be nil.
func (s *listing) drop(name string) {
	number, ok := numberOf(name)
	if s == nil || !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i, found := s.index(number)
	if !found || s.names[i].name != name { // compare the name too: a moved claim has a new name with the same number
		return
	}

	copy(s.names[1:], s.names[:i]) // delete name i by shifting those ahead, which are usually fewer than those behind
	s.names = s.names[1:]
	delete(s.numbers, prefixOf(name))
}

// index returns the position of the sequence number in s.names, or the position at which it would be
// inserted. The caller must hold mu.
func (s *listing) index(number uint64) (int, bool) {
	return slices.BinarySearchFunc(s.names, number, func(n numbered, number uint64) int { return cmp.Compare(n.number, number) })
}

// inOrder sorts names by sequence number, which is their order of arrival. It returns false if that
// order is unreliable: a name has another library's format, two names have the same number, or the
// key's counter is near its maximum.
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

// prefixOf returns the part of a node's name that identifies its claim: see namePrefix.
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
