"""``AddressBook``: the other nodes that this node knows, and where their peer ports are."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from cluster.config import Address, Config
from swoosh.state import Members


class AddressBook(Mapping[str, Address]):
    """Addresses by name. The state has those of nodes that were added, and `[members]` in the configuration overrides
    them. Connections keep this object, and so follow a change of members. An address gives no vote."""

    def __init__(self, config: Config) -> None:
        self._me, self._configured = config.node_id, config.members
        self.names: set[str] = set()
        """Every node that may connect. That includes removed nodes, so that they can learn of their removal."""
        self.follow(Members())

    def follow(self, members: Members) -> None:
        """Take names and addresses from this state."""
        adding, retired = members.change.adding if members.change else {}, members.retired or {}
        known = {name: (each.host, each.port) for name, each in members.nodes.items() if each.host and each.port}
        known |= {name: (each.host, each.port) for name, each in adding.items()}
        self.names.update(self._configured, members.nodes, adding, retired)
        self.others = tuple(sorted(self.names - {self._me, *retired}))
        """The nodes from which this one may take entries and snapshots."""
        self._addresses = {name: address for name, address in {**known, **self._configured}.items() if name != self._me}

    def __getitem__(self, name: str) -> Address:
        return self._addresses[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._addresses)

    def __len__(self) -> int:
        return len(self._addresses)
