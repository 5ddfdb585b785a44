package file

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	fileSystem = "FILE-SYSTEM"
	fileRights = "FILE-RIGHTS"
	fileDamage = "FILE-DAMAGE"
	fileSpace  = "FILE-SPACE"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: fileSystem, What: "the directory is on a local disk", Text: `
Locks of files on NFS, SMB and the like may reach further than this machine, or not as far as one thinks: whether two machines exclude each other can't be known. pawl
refuses such a directory. One in memory (tmpfs) works until a reboot. Then it forgets periods, handles and the locks of pawl serve, and tokens go on from the clock.

Give another directory, --url file:///var/lib/pawl, say. For several machines take another store.`},

		{ID: fileRights, What: "you may write to the directory, and not everybody may", Text: `
All who may write to the directory can take, break and damage every lock in it. pawl makes it for its owner alone.

    chmod 700 DIRECTORY

Several users can share locks in a directory that belongs to a group of theirs. Each lock gets the rights of the directory:

    sudo install -d -m 2770 -g GROUP DIRECTORY

On Windows, the directory inherits its parent's permissions, and pawl does not check them. Use a directory in your user profile, or check who can write to it:

    icacls DIRECTORY`},

		{ID: fileDamage, What: "no record is damaged", Text: `
Nobody can tell who holds a lock whose record is damaged, so nobody gets it. Stop the programs that use the lock, or wait for the longest of their TTLs and periods.
Then move the file away.

    mv DIRECTORY/FILE DIRECTORY/damaged-FILE`},

		{ID: fileSpace, What: "there is room for new locks", Text: `
Each lock takes a file of 4 KiB. On a full disk new locks are refused, and those that are held can't be renewed.
The file stays for a day after its last use. The doctor warns at 250,000 files, or if the disk lacks the bytes or inodes for as many again.

    df -h DIRECTORY; df -i DIRECTORY`},
	}
}
