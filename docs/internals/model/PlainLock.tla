------------------------------ MODULE PlainLock ------------------------------
(*
A model of the plain lock: its scripts, the trust window, renewal, re-entry, local
handoff, withdrawal of queued operations, and background rollback ("undo" here).

Read the properties at the end first, then the scripts at the top, then one action at a
time. A TLC counterexample lists these actions with the state after each.
scripts/model.sh has the bounds and describes the mutations that Bug selects.

Assumptions:
  - There is one server, and it loses no data.
  - A command may be delayed, lost, or executed after its caller has stopped waiting. A
    reply may be delayed or lost. An acquire, a re-entry and an Unlock are retried once.
  - A client may pause between any two steps. Nothing has to happen before a Tick.
  - Time is relative, which keeps the state space finite for runs of any length. Leases,
    trust windows and rollbacks count their remaining ticks, and a command counts the
    ticks since it was sent. Tick advances all clocks together, so the margin is 0.
  - A batch is a sequence of Execute steps. TLC also explores the order in which nothing
    comes between them, so batch workers need only "queue", Depart and withdrawal.
  - An owner is reused only when no trace of it remains, so it acts as a new owner.

Not modeled, besides what docs/internals/verification.md lists:
  - Extend with a lease of a different length.
  - The rollback of multi and quorum locks that first waits for the reply to a release
    in flight. Two rollbacks of one owner are merged into one.
  - The time limit on consecutive local handoffs. Mutual exclusion does not depend on
    it, and TestHandoffsDoNotExtendTheHandoffWindow checks it.

Actions and the code that they model:
  Acquire, Release, Renewal  rlock/acquire.lua, release.lua and renew.lua; for several
                             locks acquire_all.lua, undo.lua and release_each.lua
  Ask..., Depart             internal/engine/request.go; internal/script/workers.go, call.go
  Undo..., OldAnswered       internal/holding/rollback.go
  Renew..., Window           internal/holding/owner.go; for Leased owners, Extend in hold.go
  Lapse, LeaseOver           internal/holding/end.go
  Reenter...                 internal/engine/acquisition.go, request.go
  Unlock..., Drop...         internal/holding/unlock.go
  HandOver                   internal/holding/handoff.go

A RESTORE (internal/script/restore.go) is an Acquire of a free lock. If Redis rejects it,
it changes nothing, and the script that follows is the same command, delayed.
*)
EXTENDS Naturals, FiniteSets, TLC

CONSTANTS Owners, Full,  \* Full owners re-enter and renew; the others only lock and unlock
          Leased,        \* owners outside Full that have a fixed lease and extend it
          Twice,         \* owners that retry their first acquire if it gets no reply
          None, Lease,   \* one lease for all, in ticks; the margin is 0
          MaxHolds, MaxNet,
          Bug            \* the name of a mutation, or "none"

VARIABLES key,           \* the hash: [o: owner or None, n: hold count, t: ticks left]
          net,           \* commands and replies in flight
          own            \* the client's state of each owner, internal/holding/owner.go
vars == <<key, net, own>>

Max(a, b) == IF a > b THEN a ELSE b
Sub(a, b) == IF a > b THEN a - b ELSE 0
Min(a, b) == IF a > b THEN b ELSE a

\* st: idle, ask (first acquire), held, re (re-entering), in (inner Unlock), rel (last
\*   Unlock), kept (lost, but left to expire) or over (the ID is retired)
\* live: holds that are not yet unlocked
\* tl: ticks left in the trust window
\* had: the owner has held the lock
\* again: retries sent in the current call
\* u: ticks until the rollback gives up, or 0 if there is none
\* open, since, zeroed: the rollback's state, see internal/holding/rollback.go
\* asked: ticks left of a fixed lease, counted from the reply that confirmed it; 0 after
\*   Unlock
\* late: duplicates of the first acquire that may still arrive during the hold
\* anew: the rollback is for such duplicates
\* gave: the rollback gave up
\* cheat: a loss was reported inside the trust window, which is false as no data is lost
\* undone: a rollback was started, so the lock is not handed off
\* drop (mutations only): a rollback is about to start
\* heir (mutations only): a rollback of the previous hold is still running
Fresh == [st |-> "idle", live |-> 0, tl |-> 0, had |-> FALSE, again |-> 0,
          u |-> 0, open |-> 0, since |-> FALSE, zeroed |-> FALSE, gave |-> FALSE, cheat |-> FALSE,
          undone |-> FALSE, drop |-> FALSE, heir |-> FALSE, asked |-> 0, late |-> 0, anew |-> FALSE]
Free == [o |-> None, n |-> 0, t |-> 0]
Trusted(o) == own[o].live > 0 /\ own[o].tl > 0

\* A command in flight.
\* k: acq, old (an abandoned acquire, whose reply goes to the rollback), ren, late (a
\*   renewal whose reply is ignored after a handoff), rel (a release that Unlock waits
\*   for), stale (a release that nothing waits for) or undo
\* n: the hold count before an acquire, or after a release
\* at: queue (waiting for a batch worker), out (sent), or the reply
\* sure: the release was sent after every acquire had been executed
Copy(k, o, n) == [k |-> k, o |-> o, n |-> n, at |-> "out", age |-> 0, sure |-> FALSE]
Send(c) == net' = net \cup {c} /\ Cardinality(net \cup {c}) <= MaxNet
Mine(o, k) == {c \in net : c.o = o /\ c.k = k}
Turn(o, from, to) == (net \ Mine(o, from)) \cup {[c EXCEPT !.k = to, !.age = 0] : c \in Mine(o, from)}
Answered(o, k) == {c \in Mine(o, k) : c.at \notin {"queue", "out"}}

(* ------------------------------- the scripts ------------------------------- *)
Acquire(c) ==  \* rlock/acquire.lua
  CASE key.o = None /\ c.n = 0 -> <<[o |-> c.o, n |-> 1, t |-> Lease], "ok">>
    [] key.o = c.o -> <<[key EXCEPT !.n = IF Bug = "increment" THEN Min(@ + 1, MaxHolds + 1) ELSE Max(@, c.n + 1),
                                    !.t = Max(@, Lease)], "ok">>
    [] OTHER -> <<key, IF c.n = 0 THEN "taken" ELSE "gone">>
Release(c) ==  \* rlock/release.lua
  CASE key.o = None \/ (key.o # c.o /\ Bug # "release any owner") -> <<key, "gone">>
    [] Bug = "increment" -> <<IF key.n = 1 THEN Free ELSE [key EXCEPT !.n = @ - 1], "ok">>
    [] c.n > 0 -> <<[key EXCEPT !.n = Min(@, c.n)], "ok">>
    [] OTHER -> <<Free, "ok">>
Renewal(c) ==  \* rlock/renew.lua
  IF key.o = c.o \/ (Bug = "renew any owner" /\ key.o # None) THEN <<[key EXCEPT !.t = Max(@, Lease)], "ok">> ELSE <<key, "gone">>
Script(c) == CASE c.k \in {"acq", "old"} -> Acquire(c) [] c.k \in {"ren", "late"} -> Renewal(c) [] OTHER -> Release(c)

Awaited(c) == CASE c.k = "old" -> own[c.o].u > 0 [] c.k = "undo" -> own[c.o].u > 0 [] c.k \in {"stale", "late"} -> FALSE
                [] c.k = "ren" -> own[c.o].st # "over" [] OTHER -> TRUE
Execute == \E c \in net : /\ c.at = "out" /\ key' = Script(c)[1] /\ UNCHANGED own
                          /\ net' = (net \ {c}) \cup (IF Awaited(c) THEN {[c EXCEPT !.at = Script(c)[2]]} ELSE {})
Lose == \E c \in net : c.at # "queue" /\ net' = net \ {c} /\ UNCHANGED <<key, own>>  \* a command or a reply
Depart == \E c \in net : c.at = "queue" /\ net' = (net \ {c}) \cup {[c EXCEPT !.at = "out"]} /\ UNCHANGED <<key, own>>

Tick == /\ key' = IF key.t <= 1 THEN Free ELSE [key EXCEPT !.t = @ - 1]
        /\ net' = {IF c.k \in {"acq", "ren"} /\ c.at # "queue" THEN [c EXCEPT !.age = IF own[c.o].st = "over" THEN Lease ELSE Min(@ + 1, Lease)] ELSE c : c \in net}
        /\ own' = [o \in Owners |-> [own[o] EXCEPT !.tl = Sub(@, 1), !.u = Sub(@, 1), !.asked = Sub(@, 1),
                                                   !.gave = @ \/ (own[o].st = "over" /\ own[o].u = 1)]]

(* ------------------- first acquisition: internal/engine/request.go ----------------------------- *)
Window(c) == IF Bug = "window from the answer" THEN Lease ELSE Sub(Lease, c.age)      \* the trust window, owner.go

\* Starts a rollback of n acquires whose outcome is unknown.
Undo(r, n) == IF r.had /\ r.live = 0 THEN [r EXCEPT !.u = Lease, !.open = 0, !.since = FALSE]        \* any reply ends it
              ELSE [r EXCEPT !.u = Lease, !.open = Min(@ + n, 2), !.since = (n = 0), !.undone = (r.st # "over")]
Over(r) == [r EXCEPT !.st = "over", !.live = 0, !.tl = 0, !.again = 0, !.zeroed = FALSE, !.undone = FALSE]
\* However the owner ends (end.go), duplicates that may still arrive are rolled back. The
\* reply to a release that ran before they arrived does not end that rollback.
Several(r, n) == [Over(r) EXCEPT !.u = Lease, !.open = n, !.since = TRUE, !.had = FALSE, !.anew = TRUE, !.late = 0]
Retire(r, otherwise) == IF r.late = 0 \/ Bug = "late copy forgotten" THEN otherwise ELSE Several(r, r.late)
Set(o, r) == own' = [own EXCEPT ![o] = r]
Asked(o) == IF o \in Leased THEN Lease ELSE 0                                             \* owner.go

Ask(o) == /\ own[o].st = "idle" /\ UNCHANGED key
          /\ \E at \in {"queue", "out"} : Send([Copy("acq", o, 0) EXCEPT !.at = at])
          /\ Set(o, [own[o] EXCEPT !.st = "ask"])

\* A retry with the same owner. The first reply to either send counts.
AskAgain(o) == /\ o \in Twice /\ own[o].st = "ask" /\ own[o].again = 0 /\ UNCHANGED key
               /\ ~\E c \in Mine(o, "acq") : c.at = "queue"
               /\ Send([Copy("acq", o, 0) EXCEPT !.sure = TRUE]) /\ Set(o, [own[o] EXCEPT !.again = 1])

AskAnswered(o) == \E c \in Answered(o, "acq") : LET r == own[o]  other == r.again IN
  /\ r.st = "ask" /\ UNCHANGED key
  /\ net' = (net \ Mine(o, "acq")) \cup {[d EXCEPT !.k = "old", !.age = 0] : d \in Mine(o, "acq") \ {c}}
  /\ Set(o, CASE c.at = "taken" -> IF other = 0 THEN [r EXCEPT !.st = "idle"]     \* a definite "taken" keeps the id
                                   ELSE Undo(Over(r), other)
              [] Window(c) > 0 -> [r EXCEPT !.st = "held", !.live = 1, !.tl = Window(c), !.had = TRUE, !.asked = Asked(o),
                                            !.late = other, !.again = 0]
              [] OTHER -> IF other = 0 THEN Undo(Over(r), 0) ELSE Several(r, other))   \* the reply came after the window

\* The caller's context is done, the reply timed out, or the connection broke. An acquire
\* that is still queued is withdrawn. One that may have been sent is rolled back, and its
\* owner is retired.
AskGivenUp(o) == LET r == own[o]  queued == \E c \in Mine(o, "acq") : c.at = "queue" IN
  /\ r.st = "ask" /\ UNCHANGED key
  /\ IF queued
     THEN IF Bug = "withdrawn but sent" THEN net' = Turn(o, "acq", "old") /\ Set(o, Over(r)) ELSE net' = net \ Mine(o, "acq") /\ Set(o, Fresh)
     ELSE /\ net' = IF Bug = "late answer accepted" THEN net ELSE Turn(o, "acq", "old")
          /\ Set(o, CASE Bug = "no undo" -> Over(r)
                      [] Bug = "owner used again" -> [Undo(r, 1) EXCEPT !.st = "idle"]
                      [] Bug = "late answer accepted" -> Undo(r, 1)
                      [] r.again = 0 \/ Bug = "one release for several copies" -> Undo(Over(r), 1 + r.again)
                      [] OTHER -> Several(r, 2))

(* ------------------------------- rollback: internal/holding/rollback.go ------------------------------- *)
UndoSends(o) == LET r == own[o] IN
  /\ r.u > 0 /\ UNCHANGED key
  /\ Send([Copy("undo", o, IF Bug = "undo of a re-entry to 0" \/ r.heir THEN 0 ELSE r.live) EXCEPT !.sure = r.since])
  /\ Set(o, [r EXCEPT !.zeroed = @ \/ (r.live = 0)])

UndoAnswered(o) == \E c \in Answered(o, "undo") : LET r == own[o]  known == c.sure /\ r.open = 0 IN
  /\ net' = net \ {c} /\ UNCHANGED key
  /\ Set(o, IF \/ c.at = "ok" /\ ((c.n = 0 /\ ~r.anew) \/ (known /\ c.n = r.live))
               \/ c.at = "gone" /\ r.live = 0 /\ (r.had \/ known \/ Bug = "gone ends the undo")
            THEN [r EXCEPT !.u = 0, !.open = 0, !.since = FALSE, !.anew = FALSE] ELSE r)

OldAnswered(o) == \E c \in Answered(o, "old") : LET r == own[o]  left == Sub(r.open, 1) IN
  /\ UNCHANGED key
  /\ net' = {IF d.k = "undo" /\ d.o = o /\ c.at = "ok" THEN [d EXCEPT !.sure = FALSE] ELSE d : d \in net \ {c}}
  /\ Set(o, CASE r.u = 0 -> r
              [] c.at = "ok" -> [r EXCEPT !.open = left, !.since = TRUE]
              [] left = 0 /\ ~r.since -> [r EXCEPT !.open = 0, !.u = 0]
              [] OTHER -> [r EXCEPT !.open = left])

(* ------------------- renewal, expiry: internal/holding/owner.go, end.go; Extend: hold.go ------------------- *)
Holding == {"held", "re", "in"}
Renew(o) == /\ own[o].tl > 0                                         \* also while the last release is in flight
            /\ \/ o \in Full \cup Leased /\ own[o].st \in Holding /\ own[o].live > 0
               \/ o \in Full /\ own[o].st = "rel"
            /\ Send(Copy("ren", o, 0)) /\ UNCHANGED <<key, own>>

\* A reply must not reopen an expired trust window if a delayed duplicate may have
\* acquired the lock again, because another owner may have held it in between.
Confirmed(r, window) == IF r.tl = 0 /\ r.late > 0 /\ Bug # "revived by a late copy" THEN 0 ELSE Max(r.tl, window)
RenewAnswered(o) == \E c \in Answered(o, "ren") : LET r == own[o] IN
  /\ net' = net \ {c} /\ UNCHANGED key
  /\ Set(o, CASE r.st \notin Holding \cup {"rel"} -> r              \* the holds have already ended
              [] r.live = 0 -> r                                     \* it is unlocking, so the release decides the outcome
              [] c.at = "ok" -> [r EXCEPT !.tl = Confirmed(r, Window(c)), !.asked = Asked(o)]
              [] OTHER -> [Retire(r, Over(r)) EXCEPT !.cheat = (r.tl > 0)])

Lapse(o) == /\ own[o].st \in Holding /\ own[o].tl = 0 /\ UNCHANGED key
            /\ net' = {IF c.o = o /\ c.k = "acq" THEN [c EXCEPT !.k = "old", !.age = 0]
                       ELSE IF c.o = o /\ c.k = "rel" THEN [c EXCEPT !.k = "stale"] ELSE c : c \in net}
            /\ Set(o, CASE Bug = "lapsed hold stays" -> Over(own[o])
                        [] o \in Leased /\ Bug # "lease cut short" -> [own[o] EXCEPT !.st = "kept"]
                        [] OTHER -> Retire(own[o], Undo(Over(own[o]), 0)))

\* A fixed lease has expired. An Extend that got no reply may have made it longer.
LeaseOver(o) == /\ own[o].st = "kept" /\ own[o].asked = 0 /\ UNCHANGED <<key, net>>
                /\ Set(o, IF Bug = "longer lease stays" THEN Over(own[o]) ELSE Retire(own[o], Undo(Over(own[o]), 0)))

(* ------------------------------- re-entry: internal/engine/request.go ------------------------------- *)
Reenter(o) == /\ o \in Full /\ own[o].st = "held" /\ own[o].live < MaxHolds /\ own[o].tl > 0 /\ UNCHANGED key
              /\ Send(Copy("acq", o, own[o].live)) /\ Set(o, [own[o] EXCEPT !.st = "re"])

ReenterAnswered(o) == \E c \in Answered(o, "acq") : LET r == own[o] IN
  /\ r.st = "re" /\ net' = net \ {c} /\ UNCHANGED key
  /\ IF c.at = "ok"
     THEN /\ Confirmed(r, Window(c)) > 0                             \* otherwise: Lapse
          /\ Set(o, [r EXCEPT !.st = "held", !.live = @ + 1, !.tl = Confirmed(r, Window(c)), !.again = 0])
     ELSE Set(o, [Retire(r, Over(r)) EXCEPT !.cheat = (r.tl > 0)])

ReenterGivenUp(o) == LET r == own[o] IN
  /\ r.st = "re" /\ r.tl > 0 /\ r.live > 0 /\ UNCHANGED key
  /\ \/ /\ r.again = 0                                               \* a retry with the same owner and count
        /\ net' = Turn(o, "acq", "old") \cup {Copy("acq", o, r.live)} /\ Cardinality(net') <= MaxNet
        /\ Set(o, [r EXCEPT !.again = 1])
     \/ /\ net' = Turn(o, "acq", "old")
        /\ Set(o, [Undo(r, 1 + r.again) EXCEPT !.st = "held", !.again = 0])

(* ------------------------------- Unlock: internal/holding/unlock.go ------------------------------- *)
Unlock(o) == LET r == own[o] IN
  /\ r.st = "held" /\ r.tl > 0 /\ UNCHANGED key
  /\ Send(Copy("rel", o, IF Bug = "after by level" THEN 0 ELSE r.live - 1))  \* mutation: the outer hold sends its own level
  /\ Set(o, [r EXCEPT !.live = @ - 1, !.asked = 0, !.st = IF r.live = 1 THEN "rel" ELSE "in"])

\* Unlock after the trust window still releases, so waiters need not wait for the expiry.
UnlockKept(o) == /\ own[o].st = "kept" /\ UNCHANGED key /\ Send(Copy("rel", o, 0))
                 /\ Set(o, [own[o] EXCEPT !.live = 0, !.asked = 0, !.st = "rel"])

\* Another goroutine's re-entry hangs, and Unlock stops waiting for it.
UnlockWithoutTurn(o) == LET r == own[o] IN
  /\ r.st = "re" /\ r.live = 1 /\ r.tl > 0 /\ UNCHANGED key
  /\ IF Bug = "re-entry after the last Unlock"
     THEN net' = net /\ Set(o, [Undo(r, 0) EXCEPT !.live = 0])
     ELSE net' = Turn(o, "acq", "old") /\ Set(o, Retire(r, Undo(Over(r), 0)))

UnlockAnswered(o) == \E c \in Answered(o, "rel") : LET r == own[o]
    earlier == Bug = "gone is a loss" \/ (r.again = 0 /\ ~r.zeroed) IN        \* no earlier release can have run
  /\ r.st \in {"in", "rel"} /\ net' = net \ {c} /\ UNCHANGED key
  /\ Set(o, CASE r.st = "in" /\ c.at = "ok" -> [r EXCEPT !.st = "held", !.again = 0]
              [] r.st = "in" -> [Retire(r, Over(r)) EXCEPT !.cheat = (r.tl > 0)]
              [] OTHER -> [Retire(r, Over(r)) EXCEPT !.cheat = (c.at = "gone" /\ earlier /\ r.tl > 0)])

UnlockGivenUp(o) == LET r == own[o] IN
  /\ r.st \in {"in", "rel"} /\ UNCHANGED key
  /\ \/ /\ r.again = 0
        /\ net' = Turn(o, "rel", "stale") \cup {Copy("rel", o, r.live)} /\ Cardinality(net') <= MaxNet
        /\ Set(o, [r EXCEPT !.again = 1])
     \/ /\ net' = Turn(o, "rel", "stale")
        /\ Set(o, IF r.st = "rel" THEN Retire(r, Undo(Over(r), 0)) ELSE Undo([r EXCEPT !.st = "held", !.again = 0], 0))

(* --------------------- local handoff: internal/holding/handoff.go; drop: unlock.go --------------------- *)
\* The successor keeps the owner ID, the trust window and the count, so only the recipient
\* of renewal replies changes.
HandOver(o) == LET r == own[o] IN
  /\ o \in Full /\ r.st = "held" /\ r.live = 1 /\ r.tl > 0 /\ UNCHANGED key
  /\ ~r.undone \/ Bug = "handed over beside an undo"
  /\ r.late = 0 \/ Bug = "handed over beside a late copy"              \* a handoff starts no rollback
  /\ net' = {IF c.o = o /\ c.k = "ren" THEN [c EXCEPT !.k = "late"] ELSE c :
              c \in {d \in net : ~(d.o = o /\ d.k = "ren" /\ d.at # "out")}}
  /\ Set(o, [r EXCEPT !.late = 0, !.undone = FALSE, !.heir = (r.u > 0 \/ r.drop), !.tl = IF Bug = "window from the hand-over" THEN Lease ELSE @])

\* A multi lock drops an inner hold without waiting for the owner's other operations.
Drop(o) == LET r == [own[o] EXCEPT !.live = 1] IN
  /\ o \in Full /\ own[o].st = "held" /\ own[o].live = 2 /\ r.tl > 0 /\ UNCHANGED <<key, net>>
  /\ Set(o, IF Bug = "dropped, then undone" THEN [r EXCEPT !.drop = TRUE] ELSE Undo(r, 0))
DropUndone(o) == own[o].drop /\ UNCHANGED <<key, net>> /\ Set(o, [Undo(own[o], 0) EXCEPT !.drop = FALSE])

\* The code never reuses an ID. The model reuses one only when no trace of it remains.
Recycle(o) == /\ own[o].st = "over" /\ own[o].u = 0 /\ key.o # o /\ ~\E c \in net : c.o = o
              /\ Set(o, Fresh) /\ UNCHANGED <<key, net>>

Client(o) == \/ Ask(o) \/ AskAgain(o) \/ AskAnswered(o) \/ AskGivenUp(o) \/ UndoSends(o) \/ UndoAnswered(o) \/ OldAnswered(o)
             \/ Renew(o) \/ RenewAnswered(o) \/ Lapse(o) \/ LeaseOver(o) \/ Reenter(o) \/ ReenterAnswered(o) \/ ReenterGivenUp(o)
             \/ Unlock(o) \/ UnlockKept(o) \/ UnlockWithoutTurn(o) \/ UnlockAnswered(o) \/ UnlockGivenUp(o) \/ Recycle(o)
             \/ HandOver(o) \/ Drop(o) \/ DropUndone(o)
Init == key = Free /\ net = {} /\ own = [o \in Owners |-> Fresh]
Next == Execute \/ Lose \/ Depart \/ Tick \/ \E o \in Owners : Client(o)
Spec == Init /\ [][Next]_vars
Sym == Permutations(Owners)

(* ------------------------------- properties: docs/guarantees.md ------------------------------- *)
Exclusion == \A o, p \in Owners : Trusted(o) /\ Trusted(p) => o = p                              \* mutual exclusion
Owned == \A o \in Owners : Trusted(o) => key.o = o /\ key.t >= own[o].tl                         \* so no other owner can acquire
NoOrphan == \A o \in Owners : own[o].st \in {"idle", "over"} /\ key.o = o => own[o].u > 0 \/ own[o].gave   \* an abandoned lock is rolled back
InFull == \A c \in net : c.k = "undo" /\ c.n = 0 => own[c.o].asked = 0                            \* a fixed lease is not cut short
NoFalseLoss == \A o \in Owners : ~own[o].cheat                                                   \* no loss is reported falsely
Mortal == key.o # None => key.t \in 1..Lease                                                     \* every lock expires

Quiet(o) == own[o].st = "held" /\ own[o].u = 0 /\ ~\E c \in net : c.o = o
Count == \A o \in Owners : Trusted(o) /\ Quiet(o) => key.n = own[o].live

(* ------------------------------- probes: TLC must violate each ------------------------------- *)
NeverTwoHolds == ~\E o \in Owners : Trusted(o) /\ own[o].live = 2 /\ Mine(o, "ren") # {}
NeverOvertaken == ~\E c \in net : c.k = "undo" /\ c.at = "gone" /\ key.o = c.o    \* the rollback ran before the acquire
NeverStale == ~\E c \in net : c.at = "out" /\ c.k \in {"stale", "undo"} /\ c.n = 0 /\ \E o \in Owners : o # c.o /\ Trusted(o)
NeverLateRenewal == ~\E c \in net : c.at = "out" /\ c.k = "ren" /\ \E o \in Owners : o # c.o /\ Trusted(o)
NeverUnheardRenewal == ~\E c \in net : c.k = "late" /\ Trusted(c.o) /\ own[c.o].live = 2
NeverKept == ~\E o \in Owners : own[o].st = "kept" /\ key.o = o /\ key.t > own[o].asked     \* an Extend got no reply
NeverLateCopy == ~\E c \in net : c.k = "old" /\ c.at = "out" /\ own[c.o].st = "over" /\ own[c.o].anew /\ key.o = None
NeverGivenUp == ~(key.o # None /\ own[key.o].gave)
=============================================================================
