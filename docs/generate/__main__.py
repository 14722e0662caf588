"""Writes all generated files of the manual."""

from docs.generate.files import write_files

if __name__ == "__main__":
    write_files()
