/*
 * Multi-Paxos with membership changes and wiped disks. docs/design.md maps the rules to the code, and lists the omissions.
 * An inline or a predicate with the name of a Go function models that function.
 *
 * A request and its response are one step, unless the network delays one of them. A lost or rejected request is not a step.
 * A node may act on its responses at any later time, or never. No clock exists, so a member may campaign at any time.
 */

/* The scope. Each line of searches.txt overrides some of these defaults. */
#ifndef NODES
#define NODES 3 /* at most 5; a node that is not a member keeps running */
#endif
#ifndef VOTERS
#define VOTERS NODES /* the members at the start */
#endif
#ifndef CAMPAIGNS
#define CAMPAIGNS 2 /* node 0 has won the first campaign */
#endif
#ifndef SLOTS
#define SLOTS 2 /* each slot takes a command, a membership change or a renewal */
#endif
#ifndef ALPHA
#define ALPHA 1 /* Config.Alpha, 1 or 2 */
#endif
#ifndef CHANGES
#define CHANGES 0 /* the membership changes, each to any set of nodes */
#endif
#ifndef SMALLEST
#define SMALLEST 1 /* the fewest members after a change */
#endif
#ifndef WIPES
#define WIPES 1 /* of any node, while no other disk is lost; the node restarts with Config.Join */
#endif
#ifndef LATE
#define LATE 0 /* the messages that the network delays, one at a time */
#endif
#ifndef OFF
#define OFF 0 /* the rule that is switched off */
#endif

/* The rules. */
#define JOIN      1 /* an empty node abstains; release 4 exempts a node with Config.Join */
#define HORIZON   2 /* an empty node trusts its configuration only after it has learned the log through a linearizable read */
#define UNANIMOUS 3 /* a disk passes as a member's first disk only if all other members confirm that; a quorum is not enough */
#define RENEW     4 /* the leader restores a disk only after a quorum without it has chosen a renewal */
#define CATCH_UP  5 /* the node votes only after it has learned all slots before the renewed configuration */
#define on(rule) (OFF != rule)

/* A set of nodes is a bit mask. */
#define only(n)            (1 << (n))
#define contains(set, n)   (((set) & only(n)) != 0)
#define size(set)          (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1) + ((set) >> 4 & 1))
#define majority(set, all) (2 * size((set) & (all)) > size(all))
#define max(x, y)          ((x) > (y) -> (x) : (y))

#define ballotOf(round, n) (10 * (round) + (n))
#define roundOf(ballot)    ((ballot) / 10)
#define CHOSEN  255 /* in the place of a ballot: it outranks all ballots */
#define UNKNOWN 255 /* in the place of a slot: no log reaches it */

mtype = { Prepare, Promise, Accept, Accepted, DiskRestored }

/* A campaign invents at most one value for a slot. So a value is the number of that campaign, and this table has its content. */
typedef Content {
	byte members; /* 0 for a client's command */
	bool renews
}
typedef Contents { Content at[SLOTS + 1] }
Contents contentOf[CAMPAIGNS + 1];

typedef Vote {
	byte ballot;
	byte value
}

typedef Node {
	/* The acceptor and learner. */
	byte promised;
	Vote log[SLOTS + 1];
	byte chosen;

	/* The disk. */
	byte disk; /* the number of this node's wipes */
	bool lost;
	byte horizon = UNKNOWN;
	byte met;  /* the members of which this node remembers a disk that could vote */

	/* The proposer. Its ballot is the promised one. */
	byte campaign; /* 0 for a follower */
	byte promises;
	Vote report[SLOTS + 1];
	byte next;
	byte votes[SLOTS + 1];
	byte covered;  /* the nodes whose current disks the renewal covers */
	byte renewedFrom
}
Node node[NODES];

typedef Message {
	mtype kind;
	byte from, to, ballot;
	byte slot, value, disk;
	Vote log[SLOTS + 1]
}
hidden Message m; /* the message of this step */
Message late;

byte campaigns = 1, changes, wipes, delays; /* the used part of the scope */
byte acked[SLOTS + 2];                      /* the values that any leader has found chosen */
byte membersAfter[SLOTS + 1];               /* the newest configuration in the acknowledged log through each slot */
byte firstChange = UNKNOWN;                 /* the first acknowledged slot with a configuration */
byte lastWiped;
hidden byte i, found, sender, writeSurvives;

#define configAt(slot)   membersAfter[max(slot - ALPHA, 0)]
#define inForce(n)       configAt(node[n].chosen + 1)
#define newest(n)        membersAfter[node[n].chosen]
#define activeMembers(n) (inForce(n) | newest(n))
#define member(n)        contains(activeMembers(n), n)
#define abstains(n)      (node[n].lost && on(JOIN))

inline setVote(vote, newBallot, newValue) {
	vote.ballot = newBallot;
	vote.value = newValue
}

inline compose(message, newKind, source, target, newBallot) {
	message.kind = newKind;
	message.from = source;
	message.to = target;
	message.ballot = newBallot;
	message.slot = 0;
	message.value = 0;
	message.disk = 0;
	for (i : 1 .. SLOTS) {
		setVote(message.log[i], 0, 0)
	}
}

inline move(into, original) {
	compose(into, original.kind, original.from, original.to, original.ballot);
	into.slot = original.slot;
	into.value = original.value;
	into.disk = original.disk;
	for (i : 1 .. SLOTS) {
		setVote(into.log[i], original.log[i].ballot, original.log[i].value)
	}
	compose(original, 0, 0, 0, 0)
}

/* A handshake precedes the response. Nodes meet at no other time, which is the worst case. */
inline respond(responseKind) {
	sender = m.from;
	m.from = m.to;
	m.to = sender;
	m.kind = responseKind;
	m.disk = node[m.from].disk;
	node[m.to].met = node[m.to].met | (node[m.from].lost -> 0 : only(m.from) & activeMembers(m.to))
}

/* Phase 1. */

inline becomeFollower(n) {
	for (i : 1 .. SLOTS) {
		setVote(node[n].report[i], 0, 0);
		node[n].votes[i] = 0
	}
	node[n].campaign = 0;
	node[n].promises = 0;
	node[n].next = 0;
	node[n].covered = 0;
	node[n].renewedFrom = 0
}

inline promise(n) {
	if
	:: m.ballot > node[n].promised ->
		becomeFollower(n);
		node[n].promised = m.ballot
	:: else
	fi
}

inline keepReports(n, reported) {
	for (i : node[n].next .. SLOTS) {
		if
		:: reported.log[i].ballot > node[n].report[i].ballot -> setVote(node[n].report[i], reported.log[i].ballot, reported.log[i].value)
		:: else
		fi
	}
}

inline prepare(n) {
	becomeFollower(n);
	node[n].promised = ballotOf(max(roundOf(node[n].promised), 1) + 1, n);
	node[n].campaign = campaigns;
	node[n].next = node[n].chosen + 1;
	printf("%d campaigns with ballot %d\n", n, node[n].promised);
	keepReports(n, node[n]);
	node[n].promises = only(n)
}

inline handlePrepare(n) {
	promise(n);
	for (i : 1 .. SLOTS) {
		setVote(m.log[i], node[n].log[i].ballot, node[n].log[i].value)
	}
	printf("%d promises ballot %d\n", n, m.ballot);
	respond(Promise)
}

#define proposes(n)         (node[n].campaign != 0)
#define phase1Done(n, conf) majority(node[n].promises, conf)
#define inherits(n, slot)   (slot <= SLOTS && node[n].report[slot].value != 0)
#define current(n) \
	(phase1Done(n, inForce(n)) && phase1Done(n, newest(n)) && !inherits(n, node[n].chosen + 1) && !inherits(n, node[n].chosen + 2))

/* Phase 2. */

#define proposable(n) \
	(proposes(n) && node[n].next <= SLOTS && node[n].next <= node[n].chosen + ALPHA && phase1Done(n, configAt(node[n].next)))

/* Proposes the reported value of the next slot, or else a new value. */
inline fill(n) {
	found = (inherits(n, node[n].next) -> node[n].report[node[n].next].value : node[n].campaign);
	printf("%d proposes value %d in slot %d\n", n, found, node[n].next);
	setVote(node[n].log[node[n].next], node[n].promised, found);
	node[n].votes[node[n].next] = only(n);
	node[n].next++
}

inline sendAccept(n, p, number) {
	compose(m, Accept, n, p, node[n].promised);
	m.slot = number;
	m.value = node[n].log[number].value
}

#define chosenOtherwise(n) (m.slot <= node[n].chosen && m.value != acked[m.slot])

inline handleAccept(n) {
	promise(n);
	if
	:: m.slot > node[n].chosen -> setVote(node[n].log[m.slot], m.ballot, m.value)
	:: else
	fi;
	printf("%d accepts value %d in slot %d\n", n, m.value, m.slot);
	respond(Accepted)
}

#define inFlight(n, slot) (node[n].chosen < slot && slot < node[n].next)
#define chooses(n, slot)  (inFlight(n, slot) && majority(node[n].votes[slot], configAt(slot)))
#define content(slot)     contentOf[acked[slot]].at[slot]

/* The safety property: a slot never gets a second value. */
inline choose(n) {
	found = node[n].chosen + 1;
	printf("%d acknowledges value %d in slot %d\n", n, node[n].log[found].value, found);
	writeSurvives = acked[found] == 0 || acked[found] == node[n].log[found].value;
	assert(writeSurvives);
	acked[found] = node[n].log[found].value;
	membersAfter[found] = (content(found).members != 0 -> content(found).members : membersAfter[found - 1]);
	firstChange = (content(found).members != 0 && found < firstChange -> found : firstChange);
	learn(n)
}

/* Learning, and membership changes. */

#define deposedBy(n, slot)             (slot < node[n].next && node[n].log[slot].value != acked[slot])
#define ballotSurvivesRenewal(n, slot) (acked[slot] == node[n].campaign)

/* A node that a configuration adds may have a new disk. Its earlier promise is void, even if that promise arrives later. */
inline askAddedAgain(n) {
	node[n].promises = node[n].promises & (newest(n) | only(n));
#if LATE
	if
	:: late.kind == Promise && late.to == n && !contains(newest(n), late.from) -> compose(late, 0, 0, 0, 0)
	:: else
	fi
#endif
}

inline learn(n) {
	found = node[n].chosen + 1;
	printf("%d learns slot %d\n", n, found);
	if
	:: !proposes(n) || deposedBy(n, found) || content(found).renews && !ballotSurvivesRenewal(n, found) -> becomeFollower(n)
	:: else -> node[n].next = max(node[n].next, found + 1)
	fi;
	if
	:: content(found).members != 0 -> askAddedAgain(n)
	:: else
	fi;
	setVote(node[n].log[found], CHOSEN, acked[found]);
	setVote(node[n].report[found], 0, 0);
	node[n].votes[found] = 0;
	node[n].chosen++;
	node[n].met = node[n].met & activeMembers(n)
}

#define ownContent(n, slot) contentOf[node[n].campaign].at[slot]
#define membersStable(n) \
	(current(n) && inForce(n) == newest(n) && (node[n].next == node[n].chosen + 1 || ownContent(n, node[n].next - 1).members == 0))

inline reconfigure(n, wanted) {
	printf("%d asks for the members %d\n", n, wanted);
	ownContent(n, node[n].next).members = wanted;
	fill(n)
}

/* A wipe, and the three ways back. */

inline wipe(n) {
	printf("%d is wiped\n", n);
	becomeFollower(n);
	for (i : 1 .. SLOTS) {
		setVote(node[n].log[i], 0, 0)
	}
	for (i : 0 .. NODES - 1) {
		node[i].covered = node[i].covered & ~only(n)
	}
	node[n].promised = 0;
	node[n].chosen = 0;
	lastWiped = n;
	node[n].disk++;
	node[n].lost = true;
	node[n].horizon = UNKNOWN;
	node[n].met = 0
}

inline markSure(n) {
	printf("%d may vote again\n", n);
	node[n].lost = false;
	node[n].horizon = UNKNOWN
}

/* The leader n answers a read of p, if a quorum of each active configuration has promised no higher ballot. */
inline readHorizon(n, p) {
	found = 0;
	for (i : 0 .. NODES - 1) {
		found = found | (!abstains(i) && node[i].promised <= node[n].promised -> only(i) : 0)
	}
	if
	:: majority(found, inForce(n)) && majority(found, newest(n)) ->
		printf("%d gets the horizon %d from %d\n", p, node[n].chosen, n);
		node[p].horizon = node[n].chosen
	:: else
	fi
}

#define informed(n) (node[n].chosen >= node[n].horizon || !on(HORIZON))

/* 1. The node is not a member, so no open slot has a vote of its previous disk. See proveIfOutside. */
#define outside(n) (informed(n) && !member(n))

/* 2. The first members are still in force, and none of them has met a previous disk. A node gives its verdict only on its own members. */
inline judge(n) {
	found = only(n);
	for (i : 0 .. NODES - 1) {
		found = found | (contains(activeMembers(i), n) && !contains(node[i].met, n) -> only(i) : 0)
	}
	if
	:: (on(UNANIMOUS) -> (found & newest(n)) == newest(n) : majority(found, newest(n))) ->
		printf("the members confirm the disk of %d\n", n);
		markSure(n)
	:: else
	fi
}

/* 3. A renewal: the leader proposes the same members again. */
inline renew(n, p) {
	printf("%d renews the disk of %d\n", n, p);
	node[n].covered = node[n].covered | only(p);
	node[n].renewedFrom = node[n].next + ALPHA;
	ownContent(n, node[n].next).renews = true;
	reconfigure(n, newest(n))
}

#define renewed(n, p) (contains(node[n].covered, p) && node[n].chosen + 1 >= node[n].renewedFrom)

inline sendDiskRestored(n, p) {
	compose(m, DiskRestored, n, p, node[n].promised);
	m.slot = (on(RENEW) -> node[n].renewedFrom - 1 : node[n].chosen);
	m.disk = node[p].disk
}

#define restoresDisk(n) (abstains(n) && m.disk == node[n].disk && (node[n].chosen >= m.slot || !on(CATCH_UP)))

/* Delivery. The gate rejects an unproven disk if the receiver has met a previous disk. */

#define unproven (node[m.from].lost && m.disk == node[m.from].disk)
#define admitted (!unproven || !contains(node[m.to].met, m.from))
#define awaited  (admitted && proposes(m.to) && m.ballot == node[m.to].promised)
#define timely   (m.ballot >= node[m.to].promised)

inline deliverRequest() {
	if
	:: m.kind == Prepare && timely && !abstains(m.to) -> handlePrepare(m.to)
	:: m.kind == Accept && timely && !abstains(m.to) && !chosenOtherwise(m.to) -> handleAccept(m.to)
	:: m.kind == DiskRestored && timely && restoresDisk(m.to) ->
		promise(m.to); /* a heartbeat has brought the ballot */
		markSure(m.to)
	:: else
	fi
}

inline deliverResponse() {
	if
	:: m.kind == Promise && awaited ->
		keepReports(m.to, m);
		node[m.to].promises = node[m.to].promises | only(m.from)
	:: m.kind == Accepted && awaited && inFlight(m.to, m.slot) ->
		node[m.to].votes[m.slot] = node[m.to].votes[m.slot] | only(m.from)
	:: else
	fi
}

mtype = { Prompt, LateRequest, LateResponse }

#define possible(timing) (timing == Prompt || delays < LATE && late.kind == 0)

inline delayIf(condition) {
	if
	:: condition ->
		printf("the network delays %e from %d to %d\n", m.kind, m.from, m.to);
		delays++;
		move(late, m)
	:: else
	fi
}

inline exchange(timing) {
#if LATE
	delayIf(timing == LateRequest);
#endif
	deliverRequest();
#if LATE
	delayIf(timing == LateResponse && (m.kind == Promise || m.kind == Accepted));
#endif
	deliverResponse()
}

/* The steps. Spin tries them in every order. */

proctype Server(byte n) {
	do
	:: d_step { campaigns < CAMPAIGNS && member(n) && !node[n].lost -> campaigns++; prepare(n) }
	:: d_step { proposable(n) -> fill(n) }
	:: d_step { chooses(n, node[n].chosen + 1) -> choose(n) }
	:: d_step { acked[node[n].chosen + 1] != 0 -> learn(n) }
	:: d_step { wipes < WIPES && (n == lastWiped || !node[lastWiped].lost) -> wipes++; wipe(n) }
	:: d_step { abstains(n) && outside(n) -> markSure(n) }
	:: d_step { abstains(n) && informed(n) && contains(newest(n), n) && node[n].chosen < firstChange -> judge(n) }
	od
}

proctype Operator(byte n) {
	byte wanted;
	do
	:: atomic {
		changes < CHANGES && proposable(n) && membersStable(n) ->
		select (wanted : 1 .. only(NODES) - 1);
		if
		:: d_step { wanted != newest(n) && size(wanted) >= SMALLEST -> changes++; reconfigure(n, wanted) }
		:: else
		fi;
		wanted = 0
	}
	od
}

#define asks(n, p)            (proposes(n) && possible(timing) && contains(activeMembers(n), p))
#define lacksVote(n, p, slot) (inFlight(n, slot) && !contains(node[n].votes[slot], p))

proctype Link(byte n, p; mtype timing) {
	do
	:: d_step {
		asks(n, p) && !contains(node[n].promises, p) ->
		compose(m, Prepare, n, p, node[n].promised);
		exchange(timing)
	}
	:: d_step {
		asks(n, p) && lacksVote(n, p, node[n].chosen + 1) ->
		sendAccept(n, p, node[n].chosen + 1);
		exchange(timing)
	}
#if ALPHA > 1
	:: d_step {
		asks(n, p) && lacksVote(n, p, node[n].chosen + 2) ->
		sendAccept(n, p, node[n].chosen + 2);
		exchange(timing)
	}
#endif
	:: d_step {
		abstains(p) && asks(n, p) && (on(RENEW) -> renewed(n, p) : membersStable(n)) ->
		sendDiskRestored(n, p);
		exchange(timing)
	}
	:: d_step { abstains(p) && asks(n, p) && !contains(node[n].covered, p) && proposable(n) && membersStable(n) -> renew(n, p) }
	:: d_step { abstains(p) && node[p].horizon == UNKNOWN && proposes(n) && current(n) -> readHorizon(n, p) }
	od
}

#if LATE
active proctype Network() {
	do
	:: d_step {
		late.kind != 0 ->
		printf("the delayed message arrives\n");
		move(m, late);
		exchange(Prompt)
	}
	od
}
#endif

/* Each search must reach these states, or it would pass with a model that does nothing. Spin lists unreached assignments. */
hidden byte goalWipedNodeLeads, goalNewMembersChoose, goalDiskRenewed;

proctype Goals(byte n) {
	do
	:: atomic { node[n].disk > 0 && node[n].votes[SLOTS] != 0 -> goalWipedNodeLeads = true }
#if CHANGES
	:: atomic { acked[SLOTS] != 0 && configAt(SLOTS) != configAt(1) -> goalNewMembersChoose = true }
#endif
#if VOTERS > 2
	:: atomic { renewed(0, n) && !node[n].lost -> goalDiskRenewed = true }
#endif
	od
}

init {
	byte n, p;
	atomic {
		membersAfter[0] = only(VOTERS) - 1;
		for (n : 0 .. VOTERS - 1) {
			node[n].promised = ballotOf(1, 0)
		}
		node[0].met = membersAfter[0] & ~only(0);
		node[0].campaign = 1;
		node[0].promises = membersAfter[0];
		node[0].next = 1;
		for (n : 0 .. NODES - 1) {
			run Server(n);
			run Operator(n);
			run Goals(n);
			for (p : 0 .. NODES - 1) {
				if
				:: p != n ->
					run Link(n, p, Prompt);
#if LATE
					run Link(n, p, LateRequest);
					run Link(n, p, LateResponse)
#endif
				:: else
				fi
			}
		}
	}
}
