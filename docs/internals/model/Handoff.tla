------------------------------- MODULE Handoff -------------------------------
(*
A model of direct handoff: a release grants the plain lock to a waiter in the advisory
queue, with a short lease, and publishes a message. The waiter trusts the grant for the
short lease, counted from its first attempt with that entry. That is safe because the
grant comes after that attempt, and nothing releases an owner that is still in use.

PlainLock.tla explains how to read the models, and its assumptions about the server and
time apply here too. It also covers re-entry and rollback. Further assumptions:
  - A command or grant message stays in "sent". It may arrive at any later time, any
    number of times, or never. A client may freeze between any two steps.
  - An entry names one owner, and an owner has one entry, so the owner stands for both.
  - The queue has no order. A release may grant to any entry or to none, and any attempt
    may yield. Safety therefore does not depend on the conditions for a grant: the entry's
    place and age, the subscribers, the probe and the bound on consecutive grants.
  - A local handoff keeps the owner and its trust window, so it changes nothing here.
    Its recipient abandons its own entry, as in GiveUp.

Attempt, Release and Leave model queue.lua and handoff.lua in internal/advisory, around
rlock/acquire.lua and release.lua. Renewal models rlock/renew.lua. The waiter's steps are
in internal/engine/wait_grant.go.
*)
EXTENDS Naturals, TLC

CONSTANTS Owners,        \* each call has a new owner
          Other,         \* a client that ignores the queue and grants, such as Redisson
          Short, Lease,  \* the lease of a grant and the full lease, in ticks
          None,
          Bug            \* the name of a mutation, or "none"

VARIABLES key,    \* o: the owner or None; t: ticks left; unclaimed: only a grant wrote it
          queue,  \* the owners that have an entry
          sent,   \* for each owner, the kinds of commands and messages that may arrive
          own     \* the client's state of each owner
vars == <<key, queue, sent, own>>

Max(a, b) == IF a > b THEN a ELSE b
Sub(a, b) == IF a > b THEN a - b ELSE 0
Free == [o |-> None, t |-> 0, unclaimed |-> FALSE]
Full(o) == [o |-> o, t |-> Lease, unclaimed |-> FALSE]

\* st: idle, ask (in an attempt), wait (between attempts), held or over (retired)
\* tl: ticks left in the trust window
\* gl: ticks left in the window that a grant would give
\* req: the current attempt or renewal: none, out (no reply yet), or its reply
\* rl: ticks left in the window that this reply would give
Fresh == [st |-> "idle", tl |-> 0, gl |-> 0, req |-> "none", rl |-> 0]
Held(window) == [Fresh EXCEPT !.st = "held", !.tl = window]
Over == [Fresh EXCEPT !.st = "over"]
Trusted(o) == own[o].tl > 0
Set(o, r) == own' = [own EXCEPT ![o] = r]
Send(o, kinds) == sent' = [sent EXCEPT ![o] = @ \cup kinds]

(* ------------------------------------ Redis ------------------------------------ *)
\* The reply is lost or belongs to an earlier request, or it answers the current one.
Reply(o, st, reply) ==
  \/ UNCHANGED own
  \/ own[o].st = st /\ own[o].req = "out" /\ Set(o, [own[o] EXCEPT !.req = reply])

\* An attempt takes a free lock or claims its owner's grant. Otherwise it joins the queue,
\* even if its owner has since been granted the lock, released it or left.
Attempt(o) ==
  /\ "attempt" \in sent[o] /\ UNCHANGED sent
  /\ \/ key.o \in {None, o} /\ key' = Full(o) /\ queue' = queue \ {o} /\ Reply(o, "ask", "ok")
     \/ UNCHANGED key /\ queue' = queue \cup {o} /\ Reply(o, "ask", "busy")

Renewal(o) == /\ "renewal" \in sent[o] /\ key.o = o /\ key' = Full(o)
              /\ Reply(o, "held", "ok") /\ UNCHANGED <<queue, sent>>

Grant(w, entries) ==
  /\ queue' = entries \ {w} /\ Send(w, {"grant"})
  /\ \/ key' = [o |-> w, t |-> IF Bug = "grant with the full lease" THEN Lease ELSE Short,
                unclaimed |-> TRUE]
     \/ Bug = "grant undone without receivers" /\ key' = Free  \* the count is no proof

\* Frees the lock if o has it, and then perhaps grants it to one of the entries.
Unlock(o, entries) ==
  /\ UNCHANGED own
  /\ \/ key' = (IF key.o = o THEN Free ELSE key) /\ queue' = entries /\ UNCHANGED sent
     \/ key.o = o /\ \E w \in entries : Grant(w, entries)
Release(o) == "release" \in sent[o] /\ Unlock(o, queue)
Leave(o) == "leave" \in sent[o] /\ Unlock(o, queue \ {o})

\* An entry expires, or the queue loses it.
Vanish(o) == o \in queue /\ queue' = queue \ {o} /\ UNCHANGED <<key, sent, own>>

Tick == /\ key' = IF key.t <= 1 THEN Free ELSE [key EXCEPT !.t = @ - 1]
        /\ own' = [o \in DOMAIN own |->
                     [own[o] EXCEPT !.tl = Sub(@, 1), !.gl = Sub(@, 1), !.rl = Sub(@, 1)]]
        /\ UNCHANGED <<queue, sent>>

(* ------------------------------------ a call ------------------------------------ *)
\* The first attempt starts the window of a grant. Further attempts do not move it.
Ask(o) == LET r == own[o]
              starts == r.st = "idle" \/ Bug = "window from the latest attempt"
              window == IF Bug = "window of the full lease" THEN Lease ELSE Short IN
  /\ r.st \in {"idle", "wait"} /\ Send(o, {"attempt"})
  /\ Set(o, [r EXCEPT !.st = "ask", !.req = "out", !.rl = Lease, !.gl = IF starts THEN window ELSE @])

Answered(o) == LET r == own[o] IN
  /\ r.st = "ask" /\ UNCHANGED sent
  /\ \/ r.req = "ok" /\ r.rl > 0 /\ Set(o, Held(r.rl))
     \/ r.req = "busy" /\ Set(o, [Fresh EXCEPT !.st = "wait", !.gl = r.gl])

\* A grant message arrives between attempts. If no window is left, only Ask can claim it.
Accept(o) == LET window == IF Bug = "window from the message" THEN Short ELSE own[o].gl IN
  /\ own[o].st = "wait" /\ window > 0 /\ Set(o, Held(window)) /\ UNCHANGED sent
  /\ \/ "grant" \in sent[o]
     \/ Bug = "message for an earlier entry" /\ \E p \in Owners : {"grant", "leave"} \subseteq sent[p]

\* The caller gives up, or replaces its owner after an unanswered send or an error. The
\* release stands for the rollback of unanswered sends.
GiveUp(o) == own[o].st \in {"ask", "wait"} /\ Send(o, {"leave", "release"}) /\ Set(o, Over)

Renew(o) == Trusted(o) /\ Send(o, {"renewal"}) /\ Set(o, [own[o] EXCEPT !.req = "out", !.rl = Lease])
Renewed(o) == /\ Trusted(o) /\ own[o].req = "ok" /\ UNCHANGED sent
              /\ Set(o, Held(Max(own[o].tl, own[o].rl)))

\* The caller unlocks, or the hold is lost.
End(o) == own[o].st = "held" /\ Send(o, {"release"}) /\ Set(o, Over)

\* The code never reuses an owner. The model reuses one that Redis no longer has, and
\* drops whatever was sent for it, so it acts as a new owner with a new entry.
Recycle(o) ==
  /\ own[o].st = "over" /\ key.o # o /\ o \notin queue /\ Set(o, Fresh)
  /\ sent' = [sent EXCEPT ![o] = IF Bug = "owner reused after its leave" THEN @ \cap {"leave"} ELSE {}]

Client(o) == /\ Ask(o) \/ Answered(o) \/ Accept(o) \/ GiveUp(o) \/ Renew(o) \/ Renewed(o) \/ End(o) \/ Recycle(o)
             /\ UNCHANGED <<key, queue>>

(* ------------------------------- the other client ------------------------------- *)
\* Its commands take no time, which gives it the longest possible trust window.
OtherLocks == key.o \in {None, Other} /\ key' = Full(Other) /\ Set(Other, Held(Lease))
OtherUnlocks == key.o = Other /\ key' = Free /\ Set(Other, Held(0))

Init == /\ key = Free /\ queue = {} /\ sent = [o \in Owners |-> {}]
        /\ own = [o \in Owners \cup {Other} |-> IF o = Other THEN Held(0) ELSE Fresh]
Next == \/ Tick
        \/ \E o \in Owners : Attempt(o) \/ Renewal(o) \/ Release(o) \/ Leave(o) \/ Vanish(o) \/ Client(o)
        \/ (OtherLocks \/ OtherUnlocks) /\ UNCHANGED <<queue, sent>>
Spec == Init /\ [][Next]_vars
Sym == Permutations(Owners)

(* ---------------------------------- properties ---------------------------------- *)
Exclusion == \A o, p \in DOMAIN own : Trusted(o) /\ Trusted(p) => o = p
\* Redis has the trusted owner for the whole trust window.
Owned == \A o \in DOMAIN own : Trusted(o) => key.o = o /\ key.t >= own[o].tl
\* Only an attempt or a renewal of its owner makes a grant outlast the short lease. A late
\* one does so even if the owner is retired, which blocks the lock for up to a full lease.
ShortGrant == key.unclaimed => key.t <= Short

(* ------------------------- probes: TLC must violate each ------------------------- *)
Granted(o) == key.o = o /\ key.unclaimed
Receives(o) == key.o # o /\ Granted(o)'
NeverHeldByGrant == [][~\E o \in Owners : Granted(o) /\ Accept(o)]_vars
NeverClaimed == [][~\E o \in Owners : Granted(o) /\ Attempt(o) /\ own[o].req = "out" /\ own'[o].req = "ok"]_vars
NeverGrantedTwice == [][~\E o \in Owners : {"grant", "renewal", "release"} \subseteq sent[o] /\ Receives(o)]_vars
NeverRaced == [][~\E o \in Owners : "leave" \in sent[o] /\ Receives(o)]_vars
=============================================================================
