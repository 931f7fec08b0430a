"""The directories from which clusters start."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

from costs import servers
from costs.session import Operation, connect


@dataclass(frozen=True)
class Setup:
    """What all clusters of one run have in common."""

    # A temporary folder for their directories.
    folder: Path
    programs: Path
    scale: float

    def store(self, binary: Path, name: str, operation: Operation, size: int) -> Path:
        """Return a new directory with the data that the operation reads. It stays absent if that needs none."""
        directory = self.folder / name
        if operation.store is not None:
            with servers.start(binary, directory) as cluster, connect(cluster, self.programs, self.scale) as session:
                session.size = size
                operation.store(session)
        return directory

    def copy(self, binary: Path, stored: Path, name: str, operation: Operation) -> Path:
        """Return a copy of a directory from `store`. Each binary sorts its own, because builds may pack differently."""
        directory = self.folder / name
        if stored.exists():
            subprocess.run(["cp", "--archive", stored, directory], check=True)
        if operation.is_sorted:
            with servers.start(binary, directory, sorts=True) as cluster:
                cluster.wait_for_sorting()
        return directory
