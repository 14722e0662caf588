/* A change of members, for the model checker Spin: docs/decisions.md#membership-changes.
 *
 * Two Raft groups share one log. An election is one step of a majority, and replication one step of two nodes. Any
 * step may be put off for ever, which stands for lost messages, partitions and stopped nodes. Snapshots, keys and
 * damaged disks are left to the simulation.
 *
 * OLD and NEW are the two sets of members as bit masks, of at most four nodes.
 * -DWITHOUT_<RULE> leaves one rule out; check.py tries each.
 */

#ifndef NODES
#define NODES 4
#define OLD 7
#define NEW 14
#endif
#define ENTRIES 3
#define ELECTIONS 3 /* the last one is kept for the new members */

#define has(set, n)   (((set) >> (n)) & 1)
#define size(set)     (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3))
#define members(e)    ((e) -> NEW : OLD)
#define is_majority(set, e) (2 * size((set) & members(e)) > size(members(e)))

/* An entry is one byte: its term, the configuration that wrote it, and whether it is the seal. */
#define entry(t, e, seal) (4 * (t) + 2 * (e) + (seal))
#define term_of(x)    ((x) / 4)
#define is_seal(x)    ((x) & 1)
#define at(n, i)      logs[(n) * (ENTRIES + 1) + (i)]
#define last_term(n)  term_of(at(n, last[n]))

#define votes(n)      (has(members(epoch[n]), n) && !has(stopped, n))
#ifdef WITHOUT_SEPARATE_LINKS
#define linked(a, b)  (votes(a) && votes(b))
#else
#define linked(a, b)  (votes(a) && votes(b) && epoch[a] == epoch[b])
#endif

byte logs[NODES * (ENTRIES + 1)], last[NODES], term[NODES], commit[NODES], applied[NODES];
bool epoch[NODES], leads[NODES];
byte stopped, elections;

/* What callers may have been told: the entries that any node has applied. */
byte history[ENTRIES + 1], known, sealed_at;

hidden byte i, k, group, highest;

inline cut_after(n, index) {
    do
    :: last[n] > index -> at(n, last[n]) = 0; last[n]--
    :: else -> break
    od;
    commit[n] = (commit[n] > index -> index : commit[n])
}

/* Node n has applied the seal. One synced write takes it into the new configuration. Terms skip nothing here, so the
 * model also shows that safety does not depend on the gap that the code leaves. */
inline enter(n) {
    epoch[n] = 1;
    leads[n] = false;
#ifndef WITHOUT_DROPPING_THE_TAIL
    cut_after(n, applied[n]);
#endif
#ifdef WITHOUT_RISING_TERMS
    term[n] = 0;
#endif
}

inline apply(n) {
    applied[n]++;
    if
    :: applied[n] > known ->
        known++;
        history[known] = at(n, known);
        assert(sealed_at == 0 || term_of(history[known]) > term_of(history[sealed_at]));
        sealed_at = (sealed_at == 0 && is_seal(history[known]) -> known : sealed_at)
    :: else -> assert(history[applied[n]] == at(n, applied[n]))
    fi;
    if
#ifdef WITHOUT_STOPPING_AT_THE_SEAL
    :: !epoch[n] && applied[n] >= sealed_at && sealed_at && applied[n] == commit[n] -> enter(n)
#else
    :: !epoch[n] && is_seal(at(n, applied[n])) -> enter(n)
#endif
    :: else
    fi
}

/* Node n stores the entry that node m has at an index. As in Raft, entries are compared only by their terms. */
inline store(n, m, index) {
    if
    :: last[n] >= index && term_of(at(n, index)) == term_of(at(m, index))
    :: else ->
        assert(commit[n] < index);
        cut_after(n, index - 1);
        last[n] = index;
        at(n, index) = at(m, index)
    fi
}

inline elect(n, voters) {
    group = 0;
    highest = 0;
    for (i : 0 .. NODES - 1) {
        if
        :: has(voters, i) && linked(n, i) &&
           (last_term(n) > last_term(i) || last_term(n) == last_term(i) && last[n] >= last[i]) ->
            group = group | 1 << i;
            highest = (term[i] > highest -> term[i] : highest)
        :: else
        fi
    }
    if
    :: is_majority(group, epoch[n]) ->
        for (i : 0 .. NODES - 1) {
            if
            :: has(group, i) -> term[i] = highest + 1; leads[i] = (i == n)
            :: else
            fi
        }
        elections++
    :: else
    fi
}

/* Sets `group` to the nodes that follow leader n and hold its log up to an index. */
inline followers(n, index) {
    group = 0;
    for (i : 0 .. NODES - 1) {
        if
        :: linked(n, i) && term[i] == term[n] && term_of(at(i, index)) == term_of(at(n, index)) ->
            group = group | 1 << i
        :: else
        fi
    }
    skip
}

inline replicate(n, m) {
    term[m] = term[n];
    leads[m] = false;
    k = 0;
    do
    :: k < last[n] && k < last[m] && term_of(at(m, k + 1)) == term_of(at(n, k + 1)) -> k++
    :: else -> break
    od;
    if
    :: k < last[n] -> k++; store(m, n, k)
    :: else
    fi;
    k = (commit[n] < k -> commit[n] : k);
    commit[m] = (k > commit[m] -> k : commit[m])
}

/* Node n fetches its next entry from node m, outside of Raft. */
#ifdef WITHOUT_A_COMMITTED_SEAL
#define handed_out(m) last[m]
#else
#define handed_out(m) applied[m]
#endif
#define may_fetch(n, m) (!epoch[n] && (epoch[m] || !has(OLD, n)) && handed_out(m) > applied[n] && \
                         !has(stopped, n) && !has(stopped, m))
inline fetch(n, m) {
    k = applied[n] + 1;
    store(n, m, k);
    leads[n] = false;
    term[n] = (last_term(n) > term[n] -> last_term(n) : term[n]);
    commit[n] = (k > commit[n] -> k : commit[n]);
    apply(n)
}

/* A read is answered once its index is applied. In the old configuration, applying the seal refuses it instead. */
#ifdef WITHOUT_REFUSING_READS
#define is_refused(n) false
#else
#define is_refused(n) (!epoch[n] && sealed_at && commit[n] >= sealed_at)
#endif

#ifdef WITHOUT_HANDING_OUT_THE_SEAL
#define may_stop_removed (sealed_at)
#else
#define may_stop_removed (sealed_at && known > sealed_at)
#endif

#define steps_with(m) \
    :: d_step { m < NODES && elections < ELECTIONS - !epoch[me] && votes(me) -> elect(me, (1 << me | 1 << m)) } \
    :: d_step { m < NODES && m != me && leads[me] && linked(me, m) && term[m] <= term[me] -> replicate(me, m) } \
    :: d_step { m < NODES && may_fetch(me, m) -> fetch(me, m) }

#define me _pid
active [NODES] proctype node() {
end:
    do
    steps_with(0) steps_with(1) steps_with(2) steps_with(3)
    /* A leader appends, also after a seal that it has not applied. */
    :: d_step { leads[me] && last[me] < ENTRIES -> last[me]++; at(me, last[me]) = entry(term[me], epoch[me], 0) }
    :: d_step { leads[me] && !epoch[me] && last[me] < ENTRIES - 1 && !is_seal(at(me, last[me])) ->
            last[me]++;
            at(me, last[me]) = entry(term[me], 0, 1)
        }
    :: d_step { leads[me] ->
            for (k : commit[me] + 1 .. last[me]) {
                followers(me, k);
                commit[me] = (term_of(at(me, k)) == term[me] && is_majority(group, epoch[me]) -> k : commit[me])
            }
            skip
        }
    :: d_step { applied[me] < commit[me] -> apply(me) }
    /* A linearizable read must see everything that any node has applied. */
    :: d_step { leads[me] && term_of(at(me, commit[me])) == term[me] && !is_refused(me) ->
            followers(me, 0);
            assert(!is_majority(group, epoch[me]) || commit[me] >= known)
        }
    /* The operator stops the removed nodes. A majority of the new members must be able to go on without them. */
    :: d_step { me == 0 && may_stop_removed ->
            stopped = OLD & ~NEW;
            group = 0;
            for (i : 0 .. NODES - 1) { group = group | epoch[i] << i }
            assert(is_majority(group, 1))
        }
#ifdef WITHOUT_CATCHING_UP_FIRST
    :: d_step { sealed_at && !epoch[me] && has(NEW, me) -> enter(me); term[me] = ELECTIONS }
#endif
#ifdef WITHOUT_A_DURABLE_EPOCH
    /* After a crash, the node applies the seal again. */
    :: d_step { epoch[me] && sealed_at -> epoch[me] = 0; leads[me] = false; applied[me] = sealed_at - 1; apply(me) }
#endif
#ifdef WITHOUT_A_FINAL_SEAL
    /* The change is cancelled while the new members have applied nothing of their own. */
    :: d_step { epoch[me] && has(OLD, me) && known == sealed_at -> epoch[me] = 0; leads[me] = false }
#endif
#ifdef WITHOUT_FRESH_NAMES
    /* A new machine gets the name of a removed node, and starts from the genesis, where that name has a vote. */
    :: d_step { epoch[me] && !has(NEW, me) -> cut_after(me, 0); epoch[me] = 0; term[me] = 0; applied[me] = 0 }
#endif
    od
}
