package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/flock"
)

// file examines a directory, or the one in which it would be made.
func (e *exam) file(ctx context.Context) error {
	e.Report.Kind = "a directory of this machine"
	dir, made := e.URL.Path, true
	info, err := os.Stat(dir)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir, made = filepath.Dir(dir), false
		info, err = os.Stat(dir)
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is no directory", plain.Text(dir))
	}
	e.reach(flock.Local(dir))
	e.writable(dir, info, made)
	if made {
		e.damage(ctx, dir)
	}
	e.space(dir)
	const one = "there is one machine"
	e.Conclude([4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Holds("locks end on the boot clock, which nobody can set"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: doctor.Holds("a reboot ends the holders with their locks"), Fencing: doctor.Holds("tokens are on disk"), Liveness: doctor.Holds("")},
		{Fault: doctor.Failover, Exclusion: doctor.Impossible(one), Fencing: doctor.Impossible(one), Liveness: doctor.Breaks("the locks are on this machine alone")},
		{Fault: doctor.Partition, Exclusion: doctor.Impossible(one), Fencing: doctor.Impossible(one), Liveness: doctor.Impossible(one)},
	}, doctor.Holds("a grant is on disk when it is answered"), doctor.Holds("in order of arrival"), doctor.Breaks("one machine decides"))
	return nil
}

// reach judges what keeps the locks of the directory, which has a name if that is not
// this machine alone.
func (e *exam) reach(name string, local bool) {
	if !local {
		e.Found(fileSystem, doctor.Fail, "", "--url file:///DIRECTORY on a local disk, or another store", "it is on %s, whose locks may not be those of this machine alone", name)
		return
	}
	e.Found(fileSystem, doctor.Pass, "", "", "it is on a local disk")
}

func (e *exam) writable(dir string, info os.FileInfo, made bool) {
	mode := info.Mode().Perm()
	where := plain.Shell(dir)
	switch {
	case unix.Access(dir, unix.W_OK|unix.X_OK) != nil:
		e.Found(fileRights, doctor.Fail, "", "chown it, or give another directory with --url file:///DIRECTORY", "you may not write to %s (mode %04o)", where, mode)
	case !made:
		e.Found(fileRights, doctor.Pass, "", "", "it will be made in %s when it is first used, for you alone", where)
	case mode&0o002 != 0:
		e.Found(fileRights, doctor.Fail, "", "chmod o-w "+where, "everybody may write to it (mode %04o), and so take and break all locks", mode)
	case e.recordsDiffer(dir, info):
	default:
		e.Found(fileRights, doctor.Pass, "", "", "you may write to it, and not everybody may (mode %04o)", mode)
	}
}

// recordsDiffer reports whether a lock has other rights than its directory, as it may
// if the directory was given to a group later.
func (e *exam) recordsDiffer(dir string, info os.FileInfo) bool {
	d, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer d.Close()
	files, _ := d.ReadDir(1000) // enough to find a habit
	owner, want := info.Sys().(*syscall.Stat_t), flock.Mode(info.Mode())
	for _, f := range files {
		file, err := f.Info()
		ours := f.Name() == "floor" || strings.HasPrefix(f.Name(), "lock-") || strings.HasPrefix(f.Name(), "hash-")
		if err != nil || !ours || !file.Mode().IsRegular() {
			continue
		}
		has := file.Sys().(*syscall.Stat_t)
		if file.Mode().Perm() == want && (want == 0o660 && has.Gid == owner.Gid || want == 0o600 && has.Uid == owner.Uid) {
			continue
		}
		do := fmt.Sprintf(`sudo find %s -type f \( -name floor -o -name 'lock-*' -o -name 'hash-*' \) -exec chown %d:%d {} + -exec chmod %04o {} +`,
			plain.Shell(dir), owner.Uid, owner.Gid, want)
		e.Found(fileRights, doctor.Fail, "", do,
			"%s has other rights than its directory (mode %04o, user %d, group %d): it locks users of the directory out, or lets others block them",
			plain.Shell(filepath.Join(dir, f.Name())), file.Mode().Perm(), has.Uid, has.Gid)
		return true
	}
	return false
}

// damage reads all records.
func (e *exam) damage(ctx context.Context, dir string) {
	err := readAll(ctx, dir)
	if d, ok := errors.AsType[*file.DamageError](err); ok {
		aside := filepath.Join(dir, "damaged-"+filepath.Base(d.Path))
		e.Found(fileDamage, doctor.Fail, "", "stop all who use it, then mv "+plain.Shell(d.Path)+" "+plain.Shell(aside),
			"%s is damaged: %s", plain.Shell(d.Path), plain.Text(d.Why))
	} else if err != nil {
		e.Found(fileDamage, doctor.Unknown, "", "", "not all records can be read: %s", plain.Text(err.Error()))
	} else {
		e.Found(fileDamage, doctor.Pass, "", "", "no record is damaged")
	}
}

// readAll returns the first damage in dir, or else another error.
func readAll(ctx context.Context, dir string) error {
	b, err := file.New(dir)
	if err != nil {
		return err
	}
	defer b.Close()
	_, first := b.Inspect(ctx, "pawl-doctor", 1) // finds damage that stops all new keys
	for _, err := range b.List(ctx, "") {
		if _, ok := errors.AsType[*file.DamageError](err); ok {
			return err
		}
		first = cmp.Or(first, err)
	}
	return first
}

// leastSpace is room for some thousand locks.
const leastSpace = 16 << 20

func (e *exam) space(dir string) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		e.Found(fileSpace, doctor.Unknown, "", "", "the room on the disk is not told: %v", err)
		return
	}
	free := int64(st.Bavail) * int64(st.Bsize)
	do := "delete what is not needed: df -h " + plain.Shell(dir)
	switch {
	case free < 64<<10 || st.Files > 0 && st.Ffree == 0:
		e.Found(fileSpace, doctor.Fail, "", do, "the disk is full (%s, %d files): locks can be neither taken nor renewed", doctor.Size(free), st.Ffree)
	case free < leastSpace || st.Files > 0 && st.Ffree < 1000:
		e.Found(fileSpace, doctor.Warn, "", do, "there is little room left: %s, and %d files", doctor.Size(free), st.Ffree)
	default:
		e.Found(fileSpace, doctor.Pass, "", "", "%s are free", doctor.Size(free))
	}
}
