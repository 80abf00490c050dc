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

A holder whose lock is missing may continue until the period ends, if the epoch began with
that period. After a handover, which is a promotion that loses nothing, the old master's
receipt may end the period early. It does not if the handover has interrupted an earlier
period, or if a holder with a missing lock relies on the period.

The name of an epoch never recurs, so the model records only whether a name is that of
the current epoch, an old one or none. This keeps the state space finite.

Assumptions, each of which can only add trusted holds:
  - Replication is not modeled. A new master may have any owner's lock with any lease.
  - Any loss may come between an acquire and its witness, although only a flush keeps the
    connection open.
  - The lock of an owner that has ended vanishes at once. PlainLock.tla covers releases,
    rollbacks and retries.
  - A client sends acquires even during a grace period that it knows of.
  - A missing hold has no margin before the end of the period and no limit of its own. It
    continues after a flush too, and whichever epoch preceded the current one.

The conditions for mutual exclusion, and how a configuration drops each:
  - The contender's witness, or an earlier one in its      "newcomer" with "restart",
    epoch, has evidence.                                   "flush" or "unmarked"
  - No handover precedes the first witness with evidence   "handover" with one of those
    of a loss that has left no marker.                     three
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
  FindMissing         internal/holding/missing.go, and the witness of Backend.Protection
  Receipt             internal/script/receipt.go, and updatePeriod in witness/epoch.lua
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
          marker,    \* see NoMarker
          own,       \* the client's state of each owner
          evidence,  \* for the properties: a witness in this epoch has had evidence
          blind,     \* likewise: none had when the later of the two owners passed its check
          granted,   \* likewise: an owner has passed its check in this epoch
          waived     \* likewise: "due" after a handover from an epoch without evidence, and
                     \* "yes" once a receipt has ended the period; otherwise "no"
vars == <<key, marker, own, evidence, blind, granted, waived>>
history == <<blind, granted, waived>>

Sub(a, b) == IF a > b THEN a - b ELSE 0
Max(a, b) == IF a > b THEN a ELSE b
Min(a, b) == IF a < b THEN a ELSE b
Free == [o |-> None, t |-> 0]
Held(o, t) == IF t > 0 THEN [o |-> o, t |-> t] ELSE Free
Unstarted == -1
\* Missing holds multiply the states, so they continue only in some configurations.
Finishing == "finish" \in Faults

\* epoch: the one that it names
\* left: ticks left of that epoch's grace period
\* began: the period is running, and began with the epoch
\* awaits: a receipt exists that ends it. In an old marker, one that names its master.
NoMarker == [epoch |-> "none", left |-> Unstarted, began |-> FALSE, awaits |-> FALSE]
Ended(m) == [m EXCEPT !.left = 0, !.began = FALSE, !.awaits = m.epoch = "old" /\ @]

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
\* missing: the client has found the lock missing, and lets the work finish
Idle(r) == [known |-> r.known, tl |-> 0, hold |-> "stale", missing |-> FALSE, call |-> NoCall]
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
      started == marker.left # Unstarted /\ (marker.epoch = "current" \/ Bug = "grace period inherited")
  IN /\ marker' = CASE skips -> marker
                    [] ~skips /\ started -> [marker EXCEPT !.epoch = "current"]
                    [] OTHER -> [epoch |-> "current", left |-> IF starts THEN Period ELSE Unstarted,
                                 began |-> Finishing /\ starts /\ (marker.epoch # "current" \/ Bug = "late period protects"),
                                 awaits |-> marker.awaits /\ (marker.left <= 0 \/ Bug = "earlier period cut short")]
     /\ evidence' = (evidence \/ marker.epoch = "old" \/ known = "old")

\* Any other client, new or in use. Once there is evidence, its witness changes nothing.
Bystander == ~evidence /\ \E known \in {"none", "old"} : Witness(known) /\ UNCHANGED <<key, own, history>>

\* Any client may present the receipt, at any time or never.
Receipt ==
  /\ marker.epoch = "current" /\ marker.awaits
  /\ marker' = Ended(marker) /\ waived' = IF waived = "due" THEN "yes" ELSE waived
  /\ UNCHANGED <<key, own, evidence, blind, granted>>

(* ------------------------------- acquiring and extending ------------------------------- *)
Call(o, next) == [next |-> next, left |-> Lease, knew |-> own[o].known = "current", ran |-> TRUE]
Swapped == Bug = "check before the acquire"

Acquire(o) ==
  /\ ~Active(own[o]) /\ key = Free /\ (Swapped => own[o].call.next = "acquire")
  /\ Become(Held(o, Lease), [own EXCEPT ![o].call = Call(o, IF Swapped THEN "reply" ELSE "check")])
  /\ UNCHANGED <<marker, evidence, history>>

Check(o) ==
  /\ IF Swapped THEN own[o] = Idle(own[o]) ELSE own[o].call.next = "check"
  /\ Witness(own[o].known) /\ UNCHANGED waived
  /\ LET r == [own[o] EXCEPT !.known = "current"] IN
     IF marker'.left > 0 THEN Become(key, [own EXCEPT ![o] = Idle(r)]) /\ UNCHANGED <<blind, granted>>
     ELSE /\ Become(key, [own EXCEPT ![o] = [r EXCEPT !.call.next = IF Swapped THEN "acquire" ELSE "reply",
                                                      !.call.knew = @ \/ Bug = "epoch from the check"]])
          /\ blind' = (~evidence' \/ waived = "yes") /\ granted' = Finishing

\* No witness follows, and a grace period does not stop it. FindMissing covers a missing key.
Extend(o) ==
  /\ Trusted(o) /\ own[o].call = NoCall /\ key.o = o
  /\ Become(Held(o, Lease), [own EXCEPT ![o].call = Call(o, "reply")])
  /\ UNCHANGED <<marker, evidence, history>>

\* A reply from an old epoch may arrive after the client has verified its holds in the new
\* one. The hold therefore takes the epoch that the client knew before it sent the command.
Confirm(o) == LET r == own[o]
                  hold == CASE Trusted(o) -> IF r.call.knew \/ Bug = "late Extend not verified" THEN r.hold ELSE "stale"
                            [] Bug = "late grant not verified" /\ r.known = "current" -> "verified"
                            [] OTHER -> IF r.call.knew THEN "verified" ELSE "stale" IN
  /\ r.call.next = "reply"
  /\ r.missing => Bug = "missing hold extended"
  /\ own' = [own EXCEPT ![o] = [r EXCEPT !.tl = Max(@, r.call.left), !.hold = hold, !.call = NoCall]]
  /\ UNCHANGED <<key, marker, evidence, history>>

GiveUp(o) == /\ own[o].call # NoCall /\ Become(key, [own EXCEPT ![o].call = NoCall])
             /\ UNCHANGED <<marker, evidence, history>>
End(o) == Trusted(o) /\ Become(key, [own EXCEPT ![o] = Idle(@)]) /\ UNCHANGED <<marker, evidence, history>>

(* ------------------------------- verifying ------------------------------- *)
\* A client may poll at any time, because it may hold other locks.
Poll(o) ==
  /\ Witness(own[o].known)
  /\ own' = [own EXCEPT ![o].known = "current", ![o].hold = IF Trusted(o) /\ @ = "stale" THEN "verifying" ELSE @]
  /\ UNCHANGED <<key, history>>

\* A renewal for the rest of the trust window, which restores a lost renewal or Extend. A
\* missing hold whose lock has come back may be extended again, which the code does not allow.
Verify(o) ==
  /\ own[o].hold = "verifying" /\ key.o = o
  /\ Become(IF Bug = "lease not restored" THEN key ELSE Held(o, Max(key.t, own[o].tl)),
            [own EXCEPT ![o].hold = "verified", ![o].missing = FALSE])
  /\ UNCHANGED <<marker, evidence, history>>

\* A verification, renewal or reentry finds the lock missing during a period that protects
\* it. Otherwise End follows. A client that does not know the epoch polls first.
FindMissing(o) ==
  /\ Trusted(o) /\ key.o # o /\ own[o].known = "current" /\ marker.began
  /\ own' = [own EXCEPT ![o].missing = TRUE, ![o].hold = IF @ = "verifying" THEN "verified" ELSE @,
                        ![o].tl = IF Bug = "missing hold outlasts the period" THEN @ ELSE Min(@, marker.left)]
  /\ marker' = [marker EXCEPT !.awaits = @ /\ Bug = "receipt ends a protecting period"]
  /\ UNCHANGED <<key, evidence, history>>

(* ------------------------------- time ------------------------------- *)
\* The assumption about holders: a grace period does not end while one of them is behind.
Behind(o) == \/ Trusted(o) /\ own[o].hold # "verified"
             \/ own[o].call.left > 0 /\ ~own[o].call.ran

\* An expired trust window is never reopened.
Older(r) == IF r.tl = 1 THEN Idle(r)
            ELSE [r EXCEPT !.tl = Sub(@, 1), !.call = IF @.left <= 1 THEN NoCall ELSE [@ EXCEPT !.left = @ - 1]]
Tick ==
  /\ marker.left = 1 /\ "slow" \notin Faults => \A o \in Owners : ~Behind(o)
  /\ marker' = IF marker.left = 1 THEN Ended(marker) ELSE [marker EXCEPT !.left = IF @ > 0 THEN @ - 1 ELSE @]
  /\ Become(Held(key.o, key.t - 1), [o \in Owners |-> Older(own[o])])
  /\ UNCHANGED <<evidence, history>>

(* ------------------------------- data loss ------------------------------- *)
\* The epoch ends, and leaves one of keys and the marker m.
Lose(fault, keys, m) ==
  LET missed(r) == \/ Bug = "flush not noticed" /\ fault = "flush"
                   \/ Bug = "only recent holds" /\ r.tl < Lease
      after(r) == [r EXCEPT !.known = IF @ = "none" THEN @ ELSE "old", !.hold = IF missed(r) THEN @ ELSE "stale",
                            !.call.knew = FALSE, !.call.ran = FALSE] IN
  /\ fault \in Faults
  /\ \E k \in keys : Become(k, [o \in Owners |-> after(own[o])])
  /\ marker' = m /\ evidence' = FALSE /\ granted' = FALSE /\ UNCHANGED blind
  /\ waived' = IF fault = "handover" /\ (~evidence \/ waived = "yes") THEN "due" ELSE "no"

AnyKey == {Held(o, t) : o \in Owners, t \in 0..Lease}
OldMarker == [NoMarker EXCEPT !.epoch = "old", !.left = IF Bug = "grace period inherited" THEN marker.left ELSE @,
                              !.awaits = Bug = "receipt without proof"]
\* The receipt names the old master, but the marker does so only after a witness there.
HandedOver == IF marker.epoch = "none" THEN marker
              ELSE [marker EXCEPT !.epoch = "old", !.began = FALSE,
                                  !.awaits = marker.epoch = "current" \/ Bug = "receipt of another master"]
Loss == \/ Lose("promotion", AnyKey, OldMarker)  \* or a restart from a snapshot
        \/ Lose("unmarked", AnyKey, NoMarker)    \* the same without a marker, or only the marker is lost
        \/ Lose("restart", {Free}, NoMarker)     \* without persistence
        \/ Lose("flush", {Free}, NoMarker)
        \/ Lose("handover", {key}, HandedOver)   \* FAILOVER or CLUSTER FAILOVER
Delete == "delete" \in Faults /\ key' = Free /\ UNCHANGED <<marker, own, evidence, history>>
Forget(o) == /\ "newcomer" \in Faults /\ own' = [own EXCEPT ![o].known = "none"]
             /\ UNCHANGED <<key, marker, evidence, history>>

\* Nothing was lost before the first epoch, so it needs no evidence.
Init == /\ key = Free /\ marker = [NoMarker EXCEPT !.epoch = "current"]
        /\ own = [o \in Owners |-> Idle([known |-> "current"])]
        /\ evidence = TRUE /\ blind = FALSE /\ granted = Finishing /\ waived = "no"
Next == \/ Tick \/ Bystander \/ Receipt \/ Loss \/ Delete
        \/ \E o \in Owners : \/ Acquire(o) \/ Check(o) \/ Extend(o) \/ Confirm(o) \/ GiveUp(o) \/ End(o)
                             \/ Poll(o) \/ Verify(o) \/ FindMissing(o) \/ Forget(o)
Spec == Init /\ [][Next]_vars
Sym == Permutations(Owners)

(* ------------------------------- properties ------------------------------- *)
\* This holds if every loss leaves a marker, or if every client knew an earlier epoch.
Exclusion == Cardinality({o \in Owners : Trusted(o)}) <= 1
\* With any faults, two owners trust the lock only if the later one had no evidence.
ExclusionWithEvidence == Exclusion \/ blind
\* Even if keys are deleted, a missing hold that is verified in this epoch lasts only while a
\* period has kept every new owner out.
Protected == \A o \in Owners : own[o].missing /\ own[o].hold = "verified" => marker.left > 0 /\ ~granted

(* ------------------------------- probes: TLC must violate each ------------------------------- *)
NeverAfterGrace == ~\E o \in Owners : marker.left = 0 /\ own[o].call.next = "reply" /\ ~Trusted(o)
NeverFinishing == ~\E o \in Owners : own[o].missing /\ own[o].hold = "verified"
NeverEndedEarly == [][~(marker.left = Period /\ marker'.left = 0 /\ \E o \in Owners : Trusted(o))]_vars
NeverRestored == [][~\E o \in Owners : Verify(o) /\ marker.left > 0 /\ key'.t > key.t]_vars
NeverRolledBack == [][~\E o, p \in Owners : Check(o) /\ Trusted(p) /\ key.o = o /\ key' = Free]_vars
=============================================================================
