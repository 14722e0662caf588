"""Writes files of a cluster's directory to standard output, for the scripts that hand them to Docker or Ansible.

Private keys thus travel through a pipe, and are never copied into `generated/`. The arguments are a folder and the
names of files in it, which become a tar archive. `--unseal` adds a sealed file in decrypted form.
"""

import argparse
import io
import sys
import tarfile
from pathlib import Path

from cluster.security.secret_files import SecretError, SecretFileDecryptor


def main() -> None:
    """Write the archive that the command line asks for. Write nothing if a file cannot be read."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--unseal", nargs=3, metavar=("NAME", "FILE", "IDENTITY"))
    parser.add_argument("folder", type=Path)
    parser.add_argument("names", nargs="+")
    options = parser.parse_args()
    try:
        contents = {name: (options.folder / name).read_bytes() for name in options.names}
        if options.unseal:
            name, file, identity = options.unseal
            contents[name] = SecretFileDecryptor(Path(identity)).decrypt_file(Path(file))
    except (OSError, SecretError) as error:
        sys.exit(str(error))
    with tarfile.open(fileobj=sys.stdout.buffer, mode="w|") as archive:
        for name, content in contents.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            member.mode = 0o440
            archive.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    main()
