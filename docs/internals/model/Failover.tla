------------------------------- MODULE Failover -------------------------------
(*
A model of WithReplicaAcks and WithRecoveryDelay: one lock on nodes that replicate
asynchronously, change roles and lose data, any number of times. PlainLock.tla explains
how to read the models, and its assumptions about time apply here too.

Assumptions, each of which can only add trusted holds:
  - A client may reach any primary, even a replaced one. A node that is down or cut off
    takes no steps, so partitions and crashes need no actions.
  - Anything may happen between two commands of a pipeline. Its first command and its
    last reply are not delayed, because that would only shorten the trust.
  - The lock of an owner that has ended vanishes from all nodes at once. PlainLock.tla
    covers releases, rollbacks and retries.
  - A primary counts its replicas as online even after they have left.
  - A stale restart may bring back any owner's lock.

A replication ID never recurs, so a marker with another ID is modeled as no marker.

The conditions for mutual exclusion, and how a configuration drops each:
  - Every contender uses the same options.                     NoAcks, NoDelay
  - No lease exceeds the delay.                                Lease > Delay
  - A primary and Acks replicas are a majority of the nodes.   more Nodes
  - Once another primary has had Acks replicas, a primary is   "return", "stray"
    demoted or restarted before it gets replicas again.
  - No single lock key is deleted.                             "delete"
  - No slot leaves a node before its delay has ended.          "migrate"
  - No node is demoted and promoted during one pipeline.       "bounce"
The delay alone also excludes "split". Acknowledgements alone need all replicas, and
exclude "restart", "flush", "skew" and, with several replicas, "overlap".

Not modeled: other lock types, local handoff, the routing of pipelines on a cluster, and
the migration of a marker's slot.

Actions and the code that they model:
  Acquire, Renew      rlock/acquire.lua and renew.lua; an Extend is a renewal
  Witness, Preflight  internal/script/witness.lua
  Confirm, GiveUp     internal/script/confirm.go: the replies to the witness and WAIT
  End, Tick           internal/holding: Unlock, rollback and the end of a trust window
*)
EXTENDS Integers, FiniteSets, TLC

CONSTANTS Nodes, Owners, None,
          Lease,            \* one lease for all, in ticks; the margin is 0
          Acks, Delay,      \* the two options; 0 is off
          NoAcks, NoDelay,  \* owners that lack an option
          Faults,           \* what may happen besides lag and demotion
          Bug               \* the name of a mutation, or "none"

VARIABLES node,  \* the state of each server
          own    \* the client's state of each owner
vars == <<node, own>>

Sub(a, b) == IF a > b THEN a - b ELSE 0
Free == [o |-> None, t |-> 0]
Held(o, t) == IF t > 0 THEN [o |-> o, t |-> t] ELSE Free
Missing == -1

\* of: the primary that the node follows, itself if it is a primary, or None
\* key: the lock's owner and remaining lease
\* mark: the marker's age, up to Delay, or Missing
\* rank: new or stray (it has not had Acks replicas since its promotion), leads (it has)
\*   or passed (another primary has had them since). The code sees only Online.
Detached(key) == [of |-> None, key |-> key, mark |-> Missing, rank |-> "new"]
Primary(x) == node[x].of = x
Replicas(x) == {r \in Nodes \ {x} : node[r].of = x}
Online(x) == Acks = 0 \/ node[x].rank \in {"leads", "passed"}

\* tl: ticks left in the trust window
\* at: the node that runs the owner's pipeline, or None. The other fields describe it.
\* next: its next command, witness or wait
\* left: ticks left of the trust window that it would confirm
\* acks: the replicas that WAIT counts
Idle(tl) == [tl |-> tl, at |-> None, next |-> "", left |-> 0, acks |-> {}]
Trusted(o) == own[o].tl > 0
Needs(o) == IF o \in NoAcks THEN 0 ELSE Acks

\* Sets both variables, without the locks of owners that have ended.
Become(nodes, owners) ==
  LET ended == {o \in Owners : owners[o] = Idle(0)} IN
  /\ own' = owners
  /\ node' = [x \in Nodes |-> IF nodes[x].key.o \in ended THEN [nodes[x] EXCEPT !.key = Free] ELSE nodes[x]]

(* ------------------------------- the pipeline: script; witness; WAIT ------------------------------- *)
Start(o, x, acks) ==
  /\ node' = [node EXCEPT ![x].key = Held(o, Lease)]
  /\ own' = [own EXCEPT ![o] = [tl |-> @.tl, at |-> x, next |-> "witness", left |-> Lease, acks |-> acks]]
Acquire(o, x) == own[o] = Idle(0) /\ Primary(x) /\ node[x].key = Free /\ Start(o, x, {})
Renew(o, x) ==
  /\ Trusted(o) /\ own[o].tl < Lease /\ own[o].at = None /\ Primary(x) /\ node[x].key.o = o
  /\ IF Needs(o) = 0 \/ Bug = "renewal without WAIT"
     THEN node' = [node EXCEPT ![x].key = Held(o, Lease)] /\ own' = [own EXCEPT ![o] = Idle(Lease)]
     \* renew.lua writes nothing if the TTL suffices. Without any write, WAIT counts every
     \* replica that seems online.
     ELSE Start(o, x, IF Bug = "witness without a write" /\ node[x].key.t = Lease /\ Online(x) THEN Nodes \ {x} ELSE {})

Marked(x) == IF Delay > 0 /\ node[x].mark = Missing /\ (Online(x) \/ Bug = "marker before the replicas")
             THEN [node EXCEPT ![x].mark = 0] ELSE node
Preflight(x) == Primary(x) /\ node' = Marked(x) /\ UNCHANGED own  \* or the witness of any other batch
Witness(o) == LET x == own[o].at IN
  /\ own[o].next = "witness" /\ Primary(x)
  /\ Become(Marked(x), IF Trusted(o) \/ Delay = 0 \/ o \in NoDelay \/ node[x].mark = Delay
                       THEN [own EXCEPT ![o].next = "wait"] ELSE [own EXCEPT ![o] = Idle(0)])
Confirm(o) == /\ own[o].next = "wait" /\ Cardinality(own[o].acks) >= Needs(o)
              /\ own' = [own EXCEPT ![o] = Idle(@.left)] /\ UNCHANGED node
GiveUp(o) == own[o].at # None /\ Become(node, [own EXCEPT ![o] = Idle(@.tl)])  \* an error or a timeout
End(o) == Trusted(o) /\ Become(node, [own EXCEPT ![o] = Idle(0)])

\* An expired trust window is never reopened.
Older(r) == IF r.tl = 1 THEN Idle(0)
            ELSE IF r.left <= 1 THEN Idle(Sub(r.tl, 1)) ELSE [r EXCEPT !.tl = Sub(@, 1), !.left = @ - 1]
Tick == Become([x \in Nodes |-> [node[x] EXCEPT !.key = Held(@.o, @.t - 1), !.mark = IF @ \in 0..(Delay - 1) THEN @ + 1 ELSE @]],
               [o \in Owners |-> Older(own[o])])

(* ------------------------------- replication and failover ------------------------------- *)
\* Replica r attaches to primary x if necessary, catches up and acknowledges.
Replicate(r, x) ==
  /\ Primary(x) /\ ~Primary(r)
  /\ node[r].of = x \/ node[x].rank # "passed" \/ "return" \in Faults
  /\ \E ahead \in IF "skew" \in Faults THEN {0, 1} ELSE {0} :  \* expiry replicates as an absolute time
       LET leads == Acks > 0 /\ node[r].of # x /\ Cardinality(Replicas(x)) + 1 >= Acks IN
       node' = [y \in Nodes |->
         CASE y = r -> [Detached(Held(node[x].key.o, node[x].key.t - ahead)) EXCEPT !.of = x]
           [] y = x /\ leads -> [node[y] EXCEPT !.rank = "leads"]
           [] y \notin {r, x} /\ leads /\ node[y].rank = "leads" /\ node[x].rank # "stray" -> [node[y] EXCEPT !.rank = "passed"]
           [] OTHER -> node[y]]
  /\ own' = [o \in Owners |-> IF own[o].at = x /\ own[o].next = "wait" THEN [own[o] EXCEPT !.acks = @ \cup {r}] ELSE own[o]]

\* With "split", the old primary keeps serving. With "overlap", the previous failover may
\* be incomplete.
Promote(x) ==
  /\ ~Primary(x)
  /\ "split" \in Faults \/ \A y \in Nodes : ~Primary(y)
  /\ "overlap" \in Faults \/ \A y, z \in Nodes : node[y].of = node[z].of /\ node[y].of # None
  /\ node' = [node EXCEPT ![x].of = x] /\ UNCHANGED own

\* Node x takes state s and loses its replicas.
Reset(x, s) == [y \in Nodes |-> IF y = x THEN s ELSE IF node[y].of = x THEN [node[y] EXCEPT !.of = None] ELSE node[y]]
Disconnect(x) == [o \in Owners |-> IF own[o].at = x THEN Idle(own[o].tl) ELSE own[o]]
Demote(x) ==
  /\ Primary(x)
  /\ Become(Reset(x, [Detached(node[x].key) EXCEPT !.mark = IF Bug = "run ID" THEN node[x].mark ELSE @]),
            IF "bounce" \in Faults THEN own ELSE Disconnect(x))

(* ------------------------------- data loss ------------------------------- *)
\* A node restarts empty or stale. Promote lets it return as a primary.
Restart(x) == /\ "restart" \in Faults
              /\ \E key \in {Free} \cup {Held(o, t) : o \in Owners, t \in 1..Lease} : Become(Reset(x, Detached(key)), Disconnect(x))
\* A node restarts as a primary beside another, which does not count as replaced and may
\* get its replicas back.
Stray(x) == "stray" \in Faults /\ Become(Reset(x, [Detached(Free) EXCEPT !.of = x, !.rank = "stray"]), Disconnect(x))
Flush(x) == "flush" \in Faults /\ Primary(x) /\ node' = [node EXCEPT ![x].key = Free, ![x].mark = Missing] /\ UNCHANGED own
Delete(x) == "delete" \in Faults /\ Primary(x) /\ node' = [node EXCEPT ![x].key = Free] /\ UNCHANGED own
\* The lock's slot moves to a shard with an old marker, for which x stands from now on.
Migrate(x) == "migrate" \in Faults /\ Primary(x) /\ Become([node EXCEPT ![x].mark = Delay], Disconnect(x))

First == CHOOSE x \in Nodes : TRUE
Init == /\ node = [x \in Nodes |-> IF x # First THEN [Detached(Free) EXCEPT !.of = First]
                                   ELSE [Detached(Free) EXCEPT !.of = x, !.rank = IF Acks > 0 THEN "leads" ELSE @,
                                                               !.mark = IF Delay > 0 THEN Delay ELSE @]]
        /\ own = [o \in Owners |-> Idle(0)]
Next == \/ Tick
        \/ \E o \in Owners : Witness(o) \/ Confirm(o) \/ GiveUp(o) \/ End(o) \/ \E x \in Nodes : Acquire(o, x) \/ Renew(o, x)
        \/ \E x \in Nodes : \/ Preflight(x) \/ Promote(x) \/ Demote(x) \/ \E r \in Nodes : Replicate(r, x)
                            \/ Restart(x) \/ Stray(x) \/ Flush(x) \/ Delete(x) \/ Migrate(x)
Spec == Init /\ [][Next]_vars
Sym == Permutations(Nodes) \cup Permutations(Owners \ (NoAcks \cup NoDelay))

(* ------------------------------- properties: docs/failover.md ------------------------------- *)
Exclusion == Cardinality({o \in Owners : Trusted(o)}) <= 1

(* ------------------------------- probes: TLC must violate each ------------------------------- *)
\* Only a promotion lets a node other than First run a pipeline.
Confirms(o) == own[o].at \in Nodes \ {First} /\ own'[o].tl > own[o].tl
NeverGrantedAgain == [][~\E o \in Owners : Confirms(o) /\ ~Trusted(o)]_vars
NeverSurvives == [][~\E o \in Owners : Confirms(o) /\ Trusted(o) /\ node[own[o].at].mark < Delay]_vars
NeverSplit == ~\E o, p \in Owners : o # p /\ Trusted(o) /\ own[p].next = "wait"
=============================================================================
