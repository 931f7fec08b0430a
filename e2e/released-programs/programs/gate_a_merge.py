"""Lets `tidemill plan` check a commit that adds a Topic, and exits with its code. Argument: the binary

The repository has an older Topic whose only setting is commented out.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

TOPIC = """\
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata:
  name: {}
spec:
  clusterRef:
    name: main
  partitions: 2
"""

with tempfile.TemporaryDirectory() as name:
    base, commit = Path(name, "base"), Path(name, "commit")
    for folder in (base, commit):
        folder.mkdir()
        (folder / "orders.yaml").write_text(TOPIC.format("orders") + '  config:\n    # dedup.window.ms: "60000"\n')
    (commit / "payments.yaml").write_text(TOPIC.format("payments"))
    # The pipeline knows no cluster.
    environment = {"PATH": os.environ["PATH"], "XDG_CONFIG_HOME": name}
    sys.exit(subprocess.call([sys.argv[1], "plan", "-f", commit, "--base", base], env=environment))
