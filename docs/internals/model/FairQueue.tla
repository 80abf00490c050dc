------------------------------ MODULE FairQueue ------------------------------
(*
A model of the fair lock's queue: entries ("places" here) that are renewed, waiters that
die or leave, delayed sends, and Redisson's waiters (Java) among holdfast's (Go).
PlainLock.tla explains how to read the models.

Assumptions:
  - Time is relative. A score is the number of ticks for which an entry is still valid.
    At 0, the entry may be dropped.
  - A live Go waiter renews its entry every Every ticks, and tries to acquire when a
    renewal reports that it is first. Only these two steps must happen before a Tick.
  - A lock is renewed while its holder lives. PlainLock models trust windows.
  - Redisson's waiters do not die, return only when the queue is empty, and use the
    server's clock.

Actions and the code that they model:
  Stand, Look, Counted, Cut, Drop  fairlock/acquire.lua
  Released                         fairlock/release.lua
  Enter, Try, Renew, Leave, Undo   internal/engine/wait_fair.go, internal/holding/rollback.go
  Java...                          Redisson's scripts, as in fairlock/model_test.go
*)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS Go, Java, None,
          Lease,     \* of the lock
          Place,     \* the waiter lease (15 s), which is also the limit that Cut applies
          Every,     \* the renewal interval of an entry
          Quota,     \* what a Redisson waiter adds to and subtracts from scores: 5 minutes with lock(), else its wait
          Five,      \* the value that holdfast assumes for a large quota: 5 minutes
          Silent,    \* TRUE: a send may be executed without a reply
          Limit,     \* TRUE: exclude the limit that fairlock/doc.go documents, see Excused
          Bug        \* the name of a mutation, or "none"

VARIABLES key,       \* the hash: [o: owner or None, t: ticks left]
          q, z,      \* the list; the sorted set as ticks left, None as -1
          w,         \* waiters: [st: idle, wait, held, undo, dead; due: ticks until its entry is renewed; again: try now;
                     \* mixed: the value to send as ARGV[6]; copy: a send with an unknown outcome is in flight]
          idle       \* [who, n]: the lock has been free for n ticks while Go waiter who was the first live waiter
vars == <<key, q, z, w, idle>>

All == Go \cup Java
Max(a, b) == IF a > b THEN a ELSE b
Min(a, b) == IF a > b THEN b ELSE a
Free == [o |-> None, t |-> 0]
Fresh == [st |-> "idle", due |-> 0, again |-> FALSE, mixed |-> TRUE, copy |-> FALSE]
Nobody == [who |-> None, n |-> 0]
In(s, x) == \E i \in 1..Len(s) : s[i] = x
Pos(s, x) == CHOOSE i \in 1..Len(s) : s[i] = x
Without(s, x) == SelectSeq(s, LAMBDA e : e # x)
Behind(s, x) == {e \in All : In(s, x) /\ In(s, e) /\ Pos(s, e) > Pos(s, x)}
Set(x, r) == w' = [w EXCEPT ![x] = r]

\* Drops expired entries from the head. It stops at the caller (but), which is alive.
RECURSIVE Drop(_, _, _)
Drop(s, zz, but) == IF s # <<>> /\ Head(s) # but /\ zz[Head(s)] = 0 /\ (Bug # "dead head stays" \/ but \in Java)
                    THEN Drop(Tail(s), [zz EXCEPT ![Head(s)] = -1], but) ELSE [q |-> s, z |-> zz]

(* --------------------------- fairlock/acquire.lua --------------------------- *)
\* Look returns how much longer than its lease an entry behind the first n of s stays
\* valid, and whether any of those n is Redisson's.
Counted(quota, theirs) == IF quota <= Place THEN Max(quota, 0)
                          ELSE Place + (IF theirs THEN quota ELSE IF quota > Five + Place THEN 2 * quota ELSE Five)
RECURSIVE Look(_, _, _)
Look(s, zz, n) ==
  IF n = 0 THEN [mixed |-> FALSE, more |-> 0]
  ELSE LET l == Look(s, zz, n - 1)
           from == IF n = 1 THEN key.t ELSE zz[s[n-1]]
       IN CASE s[n] \in Java -> [mixed |-> TRUE, more |-> l.more + Counted(zz[s[n]] - from, n > 1 /\ s[n-1] \in Java)]
            [] l.mixed -> [l EXCEPT !.more = Max(@, zz[s[n]] - Place)]
            [] OTHER -> l
NoneOfTheirs(s, e) == In(s, e) /\ \A i \in 1..Pos(s, e) : s[i] \in Go
Cut(s, zz) == [e \in All |-> IF NoneOfTheirs(s, e) THEN Min(zz[e], Place) ELSE zz[e]]

\* The effect of one script call, and its reply: got, wait, again (renewed, and first in
\* the queue) or gone (no entry to renew).
Stand(x, renew) ==
  LET d == Drop(q, z, x)
      entered == ~In(d.q, x)
      s == IF entered THEN Append(d.q, x) ELSE d.q
      look == w[x].mixed \/ entered
      l == IF look THEN Look(s, d.z, Pos(s, x) - 1) ELSE [mixed |-> FALSE, more |-> 0]
      kept == IF l.mixed /\ ~entered THEN d.z[x] + (Every - w[x].due) ELSE 0   \* the earlier allowance, less what was subtracted since
      last == IF d.q = <<>> THEN key.t ELSE d.z[d.q[Len(d.q)]]
      till == CASE Bug = "plain place" -> Place
                [] Bug = "place not renewed" /\ ~entered -> d.z[x]
                [] Bug = "chained places" -> IF entered THEN last + Place ELSE Max(d.z[x], Place)
                [] OTHER -> Max(Place + l.more, kept)
      scored == [d.z EXCEPT ![x] = till]
      answer == [key |-> key, q |-> d.q, z |-> d.z, says |-> "wait", mixed |-> l.mixed]
  IN CASE key.o = x -> [answer EXCEPT !.key.t = IF renew THEN @ ELSE Lease, !.says = IF renew THEN "again" ELSE "got"]
       [] key.o = None /\ ~renew /\ (d.q = <<>> \/ Head(d.q) = x \/ Bug = "free for all") ->
            [answer EXCEPT !.key = [o |-> x, t |-> Lease], !.q = Without(d.q, x), !.z[x] = -1, !.says = "got"]
       [] renew /\ entered -> [answer EXCEPT !.z[x] = IF Bug = "score without entry" THEN Place ELSE @, !.says = "gone"]
       [] OTHER -> [answer EXCEPT !.q = s, !.z = IF look /\ Bug # "chained places" THEN Cut(s, scored) ELSE scored,
                                  !.says = IF renew /\ key.o = None /\ Head(s) = x THEN "again" ELSE "wait"]
Did(a) == /\ key' = a.key /\ q' = a.q /\ z' = a.z
          /\ idle' = IF a.key.o = None /\ In(a.q, idle.who) THEN idle ELSE Nobody

(* --------------------------- Go waiters: internal/engine/wait_fair.go --------------------------- *)
Heard(x, a) == Set(x, CASE a.says = "got" -> [w[x] EXCEPT !.st = "held", !.due = 0, !.again = FALSE, !.mixed = TRUE]
                        [] a.says = "wait" -> [w[x] EXCEPT !.st = "wait", !.due = Every, !.again = FALSE, !.mixed = a.mixed]
                        [] OTHER -> [w[x] EXCEPT !.again = TRUE, !.due = Every])

\* A Redisson quota that has mostly elapsed looks smaller than it is (fairlock/doc.go).
Excused(x) == \E i \in 1..Len(q) : /\ q[i] \in Java /\ Quota > Place
                                   /\ LET left == z[q[i]] - IF i = 1 THEN key.t ELSE z[q[i-1]] IN
                                      left <= Place \/ (left <= Five + Place /\ Five < Quota)
Enter(x) == w[x].st = "idle" /\ ~(Limit /\ Excused(x)) /\ LET a == Stand(x, FALSE) IN Did(a) /\ Heard(x, a)
\* An attempt after a notification or a timer. While another owner holds the lock, an
\* attempt has the effect of a renewal, so that case is omitted.
Try(x) == w[x].st = "wait" /\ key.o \in {None, x} /\ LET a == Stand(x, FALSE) IN Did(a) /\ Heard(x, a)
Renew(x) == w[x].st = "wait" /\ w[x].due = 0 /\ LET a == Stand(x, TRUE) IN Did(a) /\ Heard(x, a)

\* A send without a reply may be executed now, much later or never.
TrySilent(x) == Silent /\ w[x].st \in {"idle", "wait"} /\ ~w[x].copy /\ UNCHANGED <<key, q, z, idle>>
                /\ Set(x, [w[x] EXCEPT !.copy = TRUE, !.st = IF @ = "idle" THEN "undo" ELSE @])
Late(x) == w[x].copy /\ Did(Stand(x, FALSE)) /\ Set(x, [w[x] EXCEPT !.copy = FALSE])
LateRenewal(x) == w[x].st \in {"idle", "held", "undo"} /\ ~In(q, x) /\ key.o # x /\ Did(Stand(x, TRUE)) /\ UNCHANGED w

TryOnce(x) == w[x].st = "idle" /\ LET d == Drop(q, z, x) IN    \* a single attempt: it creates no entry
  IF key.o = None /\ d.q = <<>> THEN Did([key |-> [o |-> x, t |-> Lease], q |-> d.q, z |-> d.z]) /\ Set(x, [w[x] EXCEPT !.st = "held"])
  ELSE Did([key |-> key, q |-> d.q, z |-> d.z]) /\ UNCHANGED w

(* fairlock/release.lua: releases both the lock and the queue entry *)
Released(x) == LET d == Drop(Without(q, x), [z EXCEPT ![x] = -1], x)
               IN [key |-> IF key.o = x /\ ~(Bug = "leaves the queue only" /\ w[x].st # "held") THEN Free ELSE key, q |-> d.q, z |-> d.z]
Leave(x) == /\ w[x].st = "wait" \/ (w[x].st = "held" /\ key.o = x)                       \* gives up, or unlocks
            /\ IF Bug = "cancelled waiter stays" /\ w[x].st = "wait" THEN UNCHANGED <<key, q, z, idle>> ELSE Did(Released(x))
            /\ Set(x, IF w[x].copy THEN [Fresh EXCEPT !.st = "undo", !.copy = TRUE] ELSE Fresh)
Undo(x) == w[x].st = "undo" /\ Did(Released(x)) /\ Set(x, IF w[x].copy THEN w[x] ELSE Fresh)    \* until no send is in flight
GiveUp(x) == w[x].st = "undo" /\ Set(x, [w[x] EXCEPT !.st = "dead"]) /\ UNCHANGED <<key, q, z, idle>>
Die(x) == w[x].st \in {"wait", "held"} /\ Set(x, [w[x] EXCEPT !.st = "dead", !.due = 0, !.again = FALSE, !.mixed = TRUE])
          /\ UNCHANGED <<key, q, z, idle>>
Recycle(x) == w[x].st = "dead" /\ ~In(q, x) /\ z[x] = -1 /\ key.o # x /\ ~w[x].copy /\ Set(x, Fresh) /\ UNCHANGED <<key, q, z, idle>>

(* --------------------------- Redisson's waiters --------------------------- *)
JavaTry(j) == /\ w[j].st \in {"idle", "wait"}
  /\ LET d == Drop(q, z, None)
         last == IF d.q = <<>> THEN key.t ELSE d.z[d.q[Len(d.q)]] IN
     IF key.o = None /\ (d.q = <<>> \/ Head(d.q) = j)
     THEN /\ Did([key |-> [o |-> j, t |-> Lease], q |-> Without(d.q, j),
                  z |-> [e \in All |-> IF e = j THEN -1 ELSE IF d.z[e] >= 0 THEN Max(d.z[e] - Quota, 0) ELSE -1]])
          /\ Set(j, [w[j] EXCEPT !.st = "held"])
     ELSE /\ Did([key |-> key, q |-> IF In(d.q, j) THEN d.q ELSE Append(d.q, j),
                  z |-> IF In(d.q, j) THEN d.z ELSE [d.z EXCEPT ![j] = last + Quota]])
          /\ Set(j, [w[j] EXCEPT !.st = "wait"])
JavaAbandon(j) == /\ w[j].st = "wait" /\ Set(j, [w[j] EXCEPT !.st = "dead"])
  /\ Did([key |-> key, q |-> Without(q, j), z |-> [e \in All |-> IF e = j THEN -1 ELSE IF e \in Behind(q, j) THEN Max(z[e] - Quota, 0) ELSE z[e]]])
JavaUnlock(j) == /\ w[j].st = "held" /\ Set(j, [w[j] EXCEPT !.st = "dead"])
                 /\ LET d == Drop(q, z, None) IN Did([key |-> Free, q |-> d.q, z |-> d.z])

JavaBack(j) == w[j].st = "dead" /\ q = <<>> /\ Set(j, Fresh) /\ UNCHANGED <<key, q, z, idle>>   \* otherwise scores would grow without bound

(* --------------------------- time --------------------------- *)
First == LET f == SelectSeq(q, LAMBDA x : w[x].st = "wait") IN IF f = <<>> THEN None ELSE Head(f)
Tick == /\ \A x \in Go : w[x].st = "wait" => w[x].due > 0 /\ ~w[x].again
        /\ key' = IF key.o # None /\ w[key.o].st = "held" THEN key ELSE IF key.t <= 1 THEN Free ELSE [key EXCEPT !.t = @ - 1]
        /\ z' = [x \in All |-> IF z[x] > 0 THEN z[x] - 1 ELSE z[x]]
        /\ w' = [x \in All |-> IF w[x].st = "wait" /\ x \in Go THEN [w[x] EXCEPT !.due = @ - 1] ELSE w[x]]
        /\ idle' = IF key.o = None /\ First \in Go THEN [who |-> First, n |-> IF idle.who = First THEN Min(idle.n + 1, 20) ELSE 1] ELSE Nobody
        /\ UNCHANGED q

Ours(x) == \/ Enter(x) \/ Try(x) \/ Renew(x) \/ TrySilent(x) \/ Late(x) \/ LateRenewal(x) \/ TryOnce(x)
           \/ Leave(x) \/ Undo(x) \/ GiveUp(x) \/ Die(x) \/ Recycle(x)
Init == key = Free /\ q = <<>> /\ z = [x \in All |-> -1] /\ w = [x \in All |-> Fresh] /\ idle = Nobody
Next == Tick \/ (\E x \in Go : Ours(x)) \/ (\E j \in Java : JavaTry(j) \/ JavaAbandon(j) \/ JavaUnlock(j) \/ JavaBack(j))
Spec == Init /\ [][Next]_vars
\* A Redisson waiter that is dropped and rejoins behind Go waiters adds to their scores,
\* so scores need a bound.
Small == \A x \in All : z[x] <= 12

(* --------------------------- properties: docs/guarantees.md --------------------------- *)
InStep == /\ \A x \in All : In(q, x) <=> z[x] >= 0             \* the list and the set have the same owners, once each
          /\ Cardinality({q[i] : i \in 1..Len(q)}) = Len(q)
PlaceKept == \A x \in Go : w[x].st = "wait" => In(q, x) \/ key.o = x   \* a live waiter keeps its entry
\* FIFO order: no later arrival overtakes a live Go waiter, in the queue or as the holder.
Order == [][\A v \in Go, x \in All :
              v # x /\ In(q, v) /\ w[v].st = "wait" /\ w'[v].st = "wait" /\ (In(q, x) => Pos(q, x) > Pos(q, v))
              => /\ key'.o = x => key.o = x
                 /\ In(q', x) /\ In(q', v) => Pos(q', x) > Pos(q', v)]_vars
\* A waiter that has left and has no command in flight leaves nothing behind.
NothingLeft == \A x \in Go : w[x].st = "idle" => ~In(q, x) /\ z[x] = -1 /\ key.o # x
\* Any number of dead waiters delay the first live one by one waiter lease, plus up to
\* Every ticks until its next renewal.
DeadCostOneLease == idle.n <= Place + Every

(* --------------------------- probes: TLC must violate each --------------------------- *)
NeverTwoDead == ~(key.o = None /\ Len(q) = 3 /\ w[q[1]].st = "dead" /\ w[q[2]].st = "dead" /\ w[q[3]].st = "wait")
NeverWholeLease == idle.n < Place
NeverUnheard == ~\E x \in Go : w[x].st = "wait" /\ key.o = x
NeverTakenOff == ~\E x \in Go : w[x].st = "wait" /\ In(q, x) /\ Len(q) > 1 /\ key.o \in Java /\ z[x] >= Place
=============================================================================
