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
On network file systems such as NFS and SMB, pawl can't tell whether a file lock excludes other machines, so it rejects such a directory. A directory in
memory (tmpfs) works, but a reboot loses periods, handles and the locks of pawl serve. Tokens then restart from the current time.

Use a local directory, for example --url file:///var/lib/pawl. To lock across several machines, use another store.`},

		{ID: fileRights, What: "you can write to the directory, and it is not world-writable", Text: `
Anyone who can write to the directory can acquire, break or corrupt every lock in it. pawl creates it with access for its owner only.

    chmod 700 DIRECTORY

Several users can share locks in a directory that is owned by a common group. Lock files inherit the directory's permissions:

    sudo install -d -m 2770 -g GROUP DIRECTORY

On Windows, the directory inherits its parent's permissions, and pawl does not check them. Use a directory in your user profile, or check who can write to it:

    icacls DIRECTORY`},

		{ID: fileDamage, What: "no record is damaged", Text: `
If a lock's record is damaged, pawl can't tell who holds the lock, and does not grant it. Stop the programs that use the lock, or wait for their longest
TTL or period. Then rename the file:

    mv DIRECTORY/FILE DIRECTORY/damaged-FILE`},

		{ID: fileSpace, What: "there is disk space for new locks", Text: `
Each lock uses a 4 KiB file, which stays for a day after its last use. On a full disk, new locks are rejected and held locks can't be renewed.
The doctor warns at 250,000 files, or if the disk lacks the space or inodes for the number of files to double.

    df -h DIRECTORY; df -i DIRECTORY`},
	}
}
