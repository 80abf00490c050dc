-------------------------------- MODULE Grace --------------------------------
(*
A model of the failover grace period: one lock on a master that loses data any number of
times. PlainLock.tla explains how to read the models, and its assumptions about time
apply here too. Failover.tla covers WithReplicaAcks and WithRecoveryDelay.

A restart, promotion or flush ends the master's epoch, which a marker names. A witness
follows every acquire of a new owner. It has evidence of a loss if the marker names
another epoch or its client knew another. Evidence starts the epoch's only grace period,
during which new grants are rolled back. Meanwhile holders poll the witness, see the new
epoch and verify their holds.

The name of an epoch never recurs, so the model records only whether a name is that of
the current epoch, an old one or none. This keeps the state space finite.

Assumptions, each of which can only add trusted holds:
  - Replication is not modeled. A new master may have any owner's lock with any lease.
  - Any loss may come between an acquire and its witness, although only a flush keeps the
    connection open.
  - The lock of an owner that has ended vanishes at once. PlainLock.tla covers releases,
    rollbacks and retries.
  - A client sends acquires even during a grace period that it knows of.

The conditions for mutual exclusion, and how a configuration drops each:
  - The contender's witness, or an earlier one in its      "newcomer" with "restart",
    epoch, has evidence.                                   "flush" or "unmarked"
  - Within the grace period, a holder receives the         "slow"
    replies from earlier epochs and verifies its hold.
  - No single lock key is deleted or evicted.              "delete"
  - A replaced master serves no client.                    not modeled

Not modeled: other lock types, reentry, local handoff, clusters, a witness that fails or
is forbidden, and how the script derives the epoch from INFO. Reading the marker instead
of running the script counts as a witness. "newcomer" stands for every reason to
disregard what a client knew, such as its age.

Actions and the code that they model:
  Acquire, Extend     rlock/acquire.lua and renew.lua; a renewal is an Extend
  Check, Bystander    internal/script: the witness that follows a batch of acquires
  Poll                internal/backend/failover.go
  Verify              internal/holding: verifyOp and its reply
  Confirm, GiveUp     internal/holding: the reply to an acquire or Extend, or its absence
  End, Tick           internal/holding: Unlock, rollback and the end of a trust window
*)
EXTENDS Integers, FiniteSets, TLC

CONSTANTS Owners, None,  \* each owner has its own client
          Lease,         \* one lease for all, in ticks; the margin is 0
          Period,        \* the grace period, in ticks
          Faults,        \* what may happen besides delays and lost replies
          Bug            \* the name of a mutation, or "none"
ASSUME Cardinality(Owners) = 2  \* see blind

VARIABLES key,       \* the lock's owner and remaining lease
          marker,    \* the epoch that it names, and the ticks left of the grace period
          own,       \* the client's state of each owner
          evidence,  \* for the properties: a witness in this epoch has had evidence
          blind      \* likewise: none had when the later of the two owners passed its check
vars == <<key, marker, own, evidence, blind>>

Sub(a, b) == IF a > b THEN a - b ELSE 0
Max(a, b) == IF a > b THEN a ELSE b
Free == [o |-> None, t |-> 0]
Held(o, t) == IF t > 0 THEN [o |-> o, t |-> t] ELSE Free
Unstarted == -1
NoMarker == [epoch |-> "none", left |-> Unstarted]

\* The acquire or Extend in flight.
\* next: its next step, check or reply
\* left: ticks left of the trust window that it would confirm
\* knew: the client knew the current epoch before it sent the command
\* ran: the command ran in the current epoch. The client cannot see this.
NoCall == [next |-> "", left |-> 0, knew |-> FALSE, ran |-> FALSE]

\* known: the epoch of the client's latest witness
\* tl: ticks left in the trust window
\* hold: "verified" in the current epoch, "stale" if the next poll will find another
\*   epoch than the hold's, or "verifying" after that poll
Idle(r) == [known |-> r.known, tl |-> 0, hold |-> "stale", call |-> NoCall]
Trusted(o) == own[o].tl > 0
Active(r) == r.tl > 0 \/ r.call.left > 0

\* Sets both variables, without the lock of an owner that has ended.
Become(k, owners) == /\ own' = owners
                     /\ key' = IF k # Free /\ Active(owners[k.o]) THEN k ELSE Free

(* ------------------------------- the witness ------------------------------- *)
Witness(known) ==
  LET starts == \/ marker.epoch = "old" /\ Bug # "old marker ignored"
                \/ known = "old" /\ Bug # "known epoch ignored"
      \* Only on the same process does an unchanged marker imply an unchanged epoch.
      skips == Bug = "marker only read" /\ marker.epoch = "old" /\ known = "old"
  IN /\ marker' = IF skips THEN marker
                  ELSE [epoch |-> "current", left |-> IF starts /\ marker.left = Unstarted THEN Period ELSE marker.left]
     /\ evidence' = (evidence \/ marker.epoch = "old" \/ known = "old")

\* Any other client, new or in use. Once there is evidence, its witness changes nothing.
Bystander == ~evidence /\ \E known \in {"none", "old"} : Witness(known) /\ UNCHANGED <<key, own, blind>>

(* ------------------------------- acquiring and extending ------------------------------- *)
Call(o, next) == [next |-> next, left |-> Lease, knew |-> own[o].known = "current", ran |-> TRUE]
Swapped == Bug = "check before the acquire"

Acquire(o) ==
  /\ ~Active(own[o]) /\ key = Free /\ (Swapped => own[o].call.next = "acquire")
  /\ Become(Held(o, Lease), [own EXCEPT ![o].call = Call(o, IF Swapped THEN "reply" ELSE "check")])
  /\ UNCHANGED <<marker, evidence, blind>>

Check(o) ==
  /\ IF Swapped THEN own[o] = Idle(own[o]) ELSE own[o].call.next = "check"
  /\ Witness(own[o].known)
  /\ LET r == [own[o] EXCEPT !.known = "current"] IN
     IF marker'.left > 0 THEN Become(key, [own EXCEPT ![o] = Idle(r)]) /\ UNCHANGED blind
     ELSE /\ Become(key, [own EXCEPT ![o] = [r EXCEPT !.call.next = IF Swapped THEN "acquire" ELSE "reply",
                                                      !.call.knew = @ \/ Bug = "epoch from the check"]])
          /\ blind' = ~evidence'

\* No witness follows, and a grace period does not stop it. End covers a missing key.
Extend(o) ==
  /\ Trusted(o) /\ own[o].call = NoCall /\ key.o = o
  /\ Become(Held(o, Lease), [own EXCEPT ![o].call = Call(o, "reply")])
  /\ UNCHANGED <<marker, evidence, blind>>

\* A reply from an old epoch may arrive after the client has verified its holds in the new
\* one. The hold therefore takes the epoch that the client knew before it sent the command.
Confirm(o) == LET r == own[o]
                  hold == CASE Trusted(o) -> IF r.call.knew \/ Bug = "late Extend not verified" THEN r.hold ELSE "stale"
                            [] Bug = "late grant not verified" /\ r.known = "current" -> "verified"
                            [] OTHER -> IF r.call.knew THEN "verified" ELSE "stale" IN
  /\ r.call.next = "reply"
  /\ own' = [own EXCEPT ![o] = [r EXCEPT !.tl = Max(@, r.call.left), !.hold = hold, !.call = NoCall]]
  /\ UNCHANGED <<key, marker, evidence, blind>>

GiveUp(o) == /\ own[o].call # NoCall /\ Become(key, [own EXCEPT ![o].call = NoCall])
             /\ UNCHANGED <<marker, evidence, blind>>
End(o) == Trusted(o) /\ Become(key, [own EXCEPT ![o] = Idle(@)]) /\ UNCHANGED <<marker, evidence, blind>>

(* ------------------------------- verifying ------------------------------- *)
\* A client may poll at any time, because it may hold other locks.
Poll(o) ==
  /\ Witness(own[o].known)
  /\ own' = [own EXCEPT ![o].known = "current", ![o].hold = IF Trusted(o) /\ @ = "stale" THEN "verifying" ELSE @]
  /\ UNCHANGED <<key, blind>>

\* A renewal for the rest of the trust window, which restores a lost renewal or Extend.
Verify(o) ==
  /\ own[o].hold = "verifying"
  /\ IF key.o # o THEN Become(key, [own EXCEPT ![o] = Idle(@)])
     ELSE Become(IF Bug = "lease not restored" THEN key ELSE Held(o, Max(key.t, own[o].tl)),
                 [own EXCEPT ![o].hold = "verified"])
  /\ UNCHANGED <<marker, evidence, blind>>

(* ------------------------------- time ------------------------------- *)
\* The assumption about holders: a grace period does not end while one of them is behind.
Behind(o) == \/ Trusted(o) /\ own[o].hold # "verified"
             \/ own[o].call.left > 0 /\ ~own[o].call.ran

\* An expired trust window is never reopened.
Older(r) == IF r.tl = 1 THEN Idle(r)
            ELSE [r EXCEPT !.tl = Sub(@, 1), !.call = IF @.left <= 1 THEN NoCall ELSE [@ EXCEPT !.left = @ - 1]]
Tick ==
  /\ marker.left = 1 /\ "slow" \notin Faults => \A o \in Owners : ~Behind(o)
  /\ marker' = [marker EXCEPT !.left = IF @ > 0 THEN @ - 1 ELSE @]
  /\ Become(Held(key.o, key.t - 1), [o \in Owners |-> Older(own[o])])
  /\ UNCHANGED <<evidence, blind>>

(* ------------------------------- data loss ------------------------------- *)
\* The epoch ends, and leaves one of keys and the marker m.
Lose(fault, keys, m) ==
  LET missed(r) == \/ Bug = "flush not noticed" /\ fault = "flush"
                   \/ Bug = "only recent holds" /\ r.tl < Lease
      after(r) == [r EXCEPT !.known = IF @ = "none" THEN @ ELSE "old", !.hold = IF missed(r) THEN @ ELSE "stale",
                            !.call.knew = FALSE, !.call.ran = FALSE] IN
  /\ fault \in Faults
  /\ \E k \in keys : Become(k, [o \in Owners |-> after(own[o])])
  /\ marker' = m /\ evidence' = FALSE /\ UNCHANGED blind

AnyKey == {Held(o, t) : o \in Owners, t \in 0..Lease}
OldMarker == [epoch |-> "old", left |-> IF Bug = "grace period inherited" THEN marker.left ELSE Unstarted]
Loss == \/ Lose("promotion", AnyKey, OldMarker)  \* or a restart from a snapshot
        \/ Lose("unmarked", AnyKey, NoMarker)    \* the same without a marker, or only the marker is lost
        \/ Lose("restart", {Free}, NoMarker)     \* without persistence
        \/ Lose("flush", {Free}, NoMarker)
Delete == "delete" \in Faults /\ key' = Free /\ UNCHANGED <<marker, own, evidence, blind>>
Forget(o) == /\ "newcomer" \in Faults /\ own' = [own EXCEPT ![o].known = "none"]
             /\ UNCHANGED <<key, marker, evidence, blind>>

\* Nothing was lost before the first epoch, so it needs no evidence.
Init == /\ key = Free /\ marker = [epoch |-> "current", left |-> Unstarted]
        /\ own = [o \in Owners |-> Idle([known |-> "current"])]
        /\ evidence = TRUE /\ blind = FALSE
Next == \/ Tick \/ Bystander \/ Loss \/ Delete
        \/ \E o \in Owners : \/ Acquire(o) \/ Check(o) \/ Extend(o) \/ Confirm(o) \/ GiveUp(o) \/ End(o)
                             \/ Poll(o) \/ Verify(o) \/ Forget(o)
Spec == Init /\ [][Next]_vars
Sym == Permutations(Owners)

(* ------------------------------- properties ------------------------------- *)
\* This holds if every loss leaves a marker, or if every client knew an earlier epoch.
Exclusion == Cardinality({o \in Owners : Trusted(o)}) <= 1
\* With any faults, two owners trust the lock only if the later one had no evidence.
ExclusionWithEvidence == Exclusion \/ blind

(* ------------------------------- probes: TLC must violate each ------------------------------- *)
NeverAfterGrace == ~\E o \in Owners : marker.left = 0 /\ own[o].call.next = "reply" /\ ~Trusted(o)
NeverRestored == [][~\E o \in Owners : Verify(o) /\ marker.left > 0 /\ key'.t > key.t]_vars
NeverRolledBack == [][~\E o, p \in Owners : Check(o) /\ Trusted(p) /\ key.o = o /\ key' = Free]_vars
=============================================================================
