package rules

import (
	"go/ast"
	"path"
	"slices"
)

// An owner is the one file of its package that may use some fields and methods.
type owner struct {
	dir, file string
	names     []string
	except    []string // functions elsewhere that use them for something else
	does      string
}

var owners = []owner{
	{".", "handover.go", []string{"head", "waiters", "since", "streak", "timerSet", "headGaveUp"}, nil, "keeps the client's queues"},
	{".", "releasestate.go", []string{"nothingToRelease", "releasing", "unconfirmed", "confirmedResult"}, nil, "knows whether a release is owed"},
	{".", "keeper.go", []string{"due", "slotUntil", "slotSince", "awaited", "freeSlot", "renewals"}, nil, "schedules renewals"},
	{".", "rivals.go", []string{"holdings", "entry", "changed", "freshAt"}, nil, "keeps the client's holdings"},
	{"cmd/pawl", "config.go", []string{"configFile", "profile", "values", "selectedProfile", "hasProfiles"}, nil, "keeps the settings"},
	{"cmd/pawl", "storechoice.go", []string{"urls", "environmentMistake", "useStoreOfLock"}, nil, "chooses the store"},
	{"serve", "health.go", []string{"checkedAt", "ready", "fastest", "unpaused"}, nil, "knows whether the store responds"},
	{"serve", "lister.go", []string{"all", "searches", "turns"}, nil, "shares the scans among viewers"},
	{"etcd", "leases.go", []string{"LeaseGrant", "LeaseRevoke", "Revoke", "revoke", "revokeAnyway", "revokeInBackground", "revokeFirst", "firsts"}, nil, "makes and revokes leases"},
	{"etcd", "hint.go", []string{"guess"}, nil, "looks into a hint"},
	{"etcd", "mirror.go", []string{"byKey", "claims"}, nil, "looks into a mirror"},
	{"zookeeper", "login.go", []string{"authed", "lastFailure", "newPassword", "cleared"}, nil, "keeps the session's identity"},
	{"zookeeper", "watchset.go", []string{"byPath"}, nil, "keeps the watches"},
	// The exceptions delete a record, an empty container, and a node that never exists.
	{"zookeeper", "remove.go", []string{"Delete", "DeleteRequest", "remove"}, []string{"discard", "madeDir", "mayDelete"}, "deletes claims"},
}

// ownersActAlone keeps each piece of state in the file of its type, and all that can end a grant in one
// file of a store.
func ownersActAlone(r *repository, report func(string, int, string)) {
	for _, o := range owners {
		for _, f := range r.sources(o.dir) {
			for _, d := range f.syntax.Decls {
				if fn, ok := d.(*ast.FuncDecl); f.path == path.Join(o.dir, o.file) || ok && slices.Contains(o.except, fn.Name.Name) {
					continue
				}
				for n := range ast.Preorder(d) {
					if sel, ok := n.(*ast.SelectorExpr); ok && slices.Contains(o.names, sel.Sel.Name) && mention(sel.X, "slices") == nil {
						report(f.path, f.line(sel), "uses "+sel.Sel.Name+": only "+o.file+" "+o.does)
					}
				}
			}
		}
	}
}

// hintsGrantNothing keeps what a watch of etcd has told away from the functions that return a grant.
func hintsGrantNothing(r *repository, report func(string, int, string)) {
	var granting []string
	files := r.sources("etcd")
	watches := func(f *file) bool { return f.path == "etcd/hint.go" || f.path == "etcd/mirror.go" }
	for _, f := range files {
		for _, d := range f.syntax.Decls {
			switch fn, ok := d.(*ast.FuncDecl); {
			case !ok || fn.Type.Results == nil:
			case watches(f) && mention(fn.Type.Results, "line", "entry", "mirrored", "Grant") != nil:
				report(f.path, f.line(fn), fn.Name.Name+" hands out what a watch has told: return a hint")
			case mention(fn.Type.Results, "Grant") != nil:
				granting = append(granting, fn.Name.Name)
				if name := mention(fn.Type.Params, "hint", "mirror", "mirrored", "sharedQueue"); name != nil {
					report(f.path, f.line(fn), fn.Name.Name+" grants, and takes a "+name.Name+": only a read of the store decides")
				}
			}
		}
	}
	for _, f := range files {
		if name := mention(f.syntax, granting...); name != nil && watches(f) {
			report(f.path, f.line(name), "uses "+name.Name+", which grants: only a read of the store decides")
		}
	}
}

// sources returns the files of a package, without its tests.
func (r *repository) sources(dir string) []*file {
	return slices.DeleteFunc(slices.Clone(r.files), func(f *file) bool { return f.dir != dir || f.test })
}

// mention returns the first of names below root, or nil.
func mention(root ast.Node, names ...string) *ast.Ident {
	for n := range ast.Preorder(root) {
		if name, ok := n.(*ast.Ident); ok && slices.Contains(names, name.Name) {
			return name
		}
	}
	return nil
}
