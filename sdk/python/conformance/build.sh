#!/usr/bin/env bash
# Builds the wheel, installs it in DIR, and leaves the conformance program as DIR/run. Usage: build.sh DIR
set -euo pipefail
dir=$(realpath -m "${1:?usage: build.sh DIR}")
cd "$(dirname "${BASH_SOURCE[0]}")"

../install.sh "$dir/venv"
cp program.py "$dir/"
printf '#!/usr/bin/env bash\nexec %q %q "$@"\n' "$dir/venv/bin/python" "$dir/program.py" >"$dir/run"
chmod +x "$dir/run"
