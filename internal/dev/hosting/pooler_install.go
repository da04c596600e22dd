package hosting

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// pgbouncer returns a command that runs the installed PgBouncer. Without one, it unpacks the system's package into the
// cache. That needs no root, and starts no service.
func pgbouncer(ctx context.Context, args ...string) (*exec.Cmd, error) {
	const packaged = "/usr/sbin/pgbouncer"
	for _, name := range []string{"pgbouncer", packaged} {
		if path, err := exec.LookPath(name); err == nil {
			return exec.Command(path, args...), nil
		}
	}
	cache := "/var/cache" // other users cannot read root's home
	if os.Getuid() != 0 {
		var err error
		if cache, err = os.UserCacheDir(); err != nil {
			return nil, err
		}
	}
	root := filepath.Join(cache, "walrelay", "pgbouncer")
	if _, err := os.Stat(root); err != nil {
		if out, err := exec.CommandContext(ctx, "sh", "-ec", unpackScript, root).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("download pgbouncer: %w: %s; install it, for example with brew install pgbouncer",
				err, out)
		}
	}
	libraries, err := filepath.Glob(filepath.Join(root, "usr", "lib", "*-linux-*"))
	cmd := exec.Command(filepath.Join(root, packaged), args...)
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(libraries, ":"))
	return cmd, err
}

// unpackScript unpacks the package and its missing dependencies into $0. Several tests may run it at once.
const unpackScript = `
umask 022
mkdir -p "$(dirname "$0")"
work=$(mktemp -d "$0.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/archives/partial"
get() { apt-get -qq -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work" -o Debug::NoLocking=1 "$@"; }
get update
get install --download-only --reinstall --no-install-recommends pgbouncer
for package in "$work"/archives/*.deb; do dpkg-deb -x "$package" "$work/root"; done
mv -T "$work/root" "$0" || test -d "$0"
`
