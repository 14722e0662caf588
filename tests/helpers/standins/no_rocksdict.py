"""Takes the place of rocksdict on a Python for which it has no build. Its names can be imported, but not used."""


def __getattr__(name):
    if name.startswith("_"):
        raise AttributeError(name)

    def refuse(self, *_, **__):
        raise RuntimeError("this test opens RocksDB, so it cannot run in `make test-sdk`")

    return type(name, (Exception,), {"__init__": refuse})
