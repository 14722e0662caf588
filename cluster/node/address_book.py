"""Keeps the names of the other nodes, and the addresses of their peer ports."""

from collections.abc import Iterator, Mapping

from cluster.config import Address, NodeConfig
from cluster.network.seen_addresses import SeenAddresses
from swoosh.state import MembersRegion


class PeerAddressBook(Mapping[str, Address]):
    """Maps the names of the other nodes to their addresses.

    The state has the addresses of nodes that were added, and `[members]` in the configuration overrides them.
    Connections keep a reference to this object, so they see each change of members. Having an address does not make a
    node a voter.
    """

    def __init__(self, config: NodeConfig) -> None:
        self._me = config.node_id
        self._configured = config.members
        self.seen = SeenAddresses()
        self._addresses: dict[str, Address] = {}
        """A leaving node keeps its address here, so that operators can still reach it."""
        self.names: set[str] = set()
        """Every node that may connect. That includes removed nodes, so that they can learn of their removal."""
        self.update_from_members(MembersRegion())

    def update_from_members(self, members: MembersRegion) -> None:
        """Update the names and addresses from the members in the replicated state."""
        adding = members.change.adding if members.change else {}
        retired = members.retired or {}
        known = {name: (each.host, each.port) for name, each in members.nodes.items() if each.host and each.port}
        known |= {name: (each.host, each.port) for name, each in adding.items()}
        self.names.update(self._configured, members.nodes, adding, retired)
        self.others = tuple(sorted(self.names - {self._me, *retired}))
        """The nodes from which this node may accept log entries and snapshots."""
        self._addresses |= {
            name: address for name, address in {**known, **self._configured}.items() if name != self._me
        }

    def __getitem__(self, name: str) -> Address:
        return self._addresses[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._addresses)

    def __len__(self) -> int:
        return len(self._addresses)
