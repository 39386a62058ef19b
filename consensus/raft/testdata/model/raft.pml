/*
 * Raft with membership changes and wiped disks. docs/design.md maps the rules to the code, and lists the omissions.
 * An inline or a predicate with the name of a Go function models that function.
 *
 * A request and its response are one step, unless the network delays one of them. A lost or rejected request is not a step.
 * A node may act on its responses at any later time, or never. No clock exists, so a node may campaign at any time.
 */

/* The scope. Each line of searches.txt overrides some of these defaults. */
#ifndef NODES
#define NODES 3 /* at most 5; a node that is not a voter is a learner */
#endif
#ifndef VOTERS
#define VOTERS NODES /* the voters at the start */
#endif
#ifndef TERMS
#define TERMS 2 /* node 0 leads term 1 */
#endif
#ifndef WRITES
#define WRITES 0 /* the commands of clients; the assertions treat each other entry as a write too */
#endif
#ifndef CHANGES
#define CHANGES 0 /* the membership changes, each to any set of nodes */
#endif
#ifndef SMALLEST
#define SMALLEST 1 /* the fewest voters after a change */
#endif
#ifndef WIPES
#define WIPES 1 /* of any nodes, at any time */
#endif
#ifndef LATE
#define LATE 0 /* the messages that the network delays, one at a time */
#endif
#ifndef OFF
#define OFF 0 /* the rule that is switched off */
#endif

/* The rules. */
#define JOINT     1 /* a change of the voters is joint, see stepTo; release 4 adds or removes one voter in a single step */
#define ABSTAIN   2 /* a lost disk votes only for a candidate that half of the voters back */
#define UNCOUNTED 3 /* the copies on a lost disk commit nothing */
#define CONFIRM   4 /* a loss ends only after half of the voters have an entry from after the loss */
#define CATCH_UP  5 /* a loss ends only after the node has that entry too */

/* The assumption. The code cannot guarantee it, and a search without it finds a lost write. */
#define SHORT_CAMPAIGN 6 /* no single campaign lasts from one wipe to the next */

#define on(rule) (OFF != rule)

/* A set of nodes is a bit mask. */
#define only(n)            (1 << (n))
#define contains(set, n)   (((set) & only(n)) != 0)
#define size(set)          (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1) + ((set) >> 4 & 1))
#define majority(set, all) (2 * size((set) & (all)) > size(all))
#define half(set, all)     (2 * size((set) & (all)) >= size(all))
#define min(x, y)          ((x) < (y) -> (x) : (y))
#define max(x, y)          ((x) > (y) -> (x) : (y))

#define ENTRIES (TERMS + WRITES + 2 * CHANGES + WIPES * TERMS + 2 * LATE)

mtype = { Follower, Candidate, Leader, Vote, VoteReply, Append, AppendReply, DiskRestored }

/* Each entry repeats the newest configuration, and the index of the entry that brought it. */
typedef Entry {
	byte term;
	byte voters;
	byte outgoing; /* the previous voters while the configuration is joint */
	byte configIndex
}

/* The log of each term's leader. By Log Matching, the term and index of its last entry identify any other log. */
typedef Log { Entry at[ENTRIES] }
Log logOf[TERMS + 1];

/* A leader's knowledge of a peer. A loss has the number of the new disk. */
typedef Peer {
	byte match;
	byte loss;  /* 0 while the peer's copies count */
	byte proof; /* the index of the entry that the leader appended when it heard of the loss */
	bool released
}

typedef Node {
	mtype role = Follower;
	byte term = 1;
	bool voted = true;
	byte lastTerm = 1;
	byte last;
	byte committed; /* only a leader needs the exact index; other nodes round it down to a configuration entry */
	byte disk;      /* the number of this node's wipes */
	bool lost;
	byte backers;   /* the votes that a candidate has */
	bool sawWipe;   /* a node was wiped during this campaign; see SHORT_CAMPAIGN */
	Peer peer[NODES]
}
Node node[NODES];

typedef Message {
	mtype kind;
	byte from, to, term;
	byte index, lastTerm, commit, loss;
	bool backed;
	bool outdated /* its round began before the leader last changed Peer.loss */
}
hidden Message m; /* the message of this step */
Message late;

byte writes, changes, wipes, delays; /* the used part of the scope */
byte ackedTerm = 1, ackedIndex;      /* the last entry that any leader has committed */
hidden byte i, other, next, holders, sender;

#define entry(n, index)    logOf[node[n].lastTerm].at[index]
#define config(n)          entry(n, node[n].last)
#define committedConfig(n) entry(n, node[n].committed)
#define configCommitted(n) (config(n).configIndex <= node[n].committed)
#define hadLeader(t)       (logOf[t].at[0].term != 0)
#define has(n, t, index)   (node[n].last >= index && entry(n, index).term == logOf[t].at[index].term)

#define elects(conf, n)  contains(conf.voters | conf.outgoing, n)
#define electable(n)     (elects(config(n), n) || !configCommitted(n) && elects(entry(n, config(n).configIndex - 1), n))
#define polls(n, p)      (elects(config(n), p) || contains(committedConfig(n).voters, p))
#define isQuorum(n, set) (majority(set, config(n).voters) && (config(n).outgoing == 0 || majority(set, config(n).outgoing)))
#define meetsEveryMajority(n, set) \
	(half(set, config(n).voters) && half(set, config(n).outgoing) && half(set, committedConfig(n).voters))

/* The safety properties: a term has one leader, and no leader lacks or replaces a committed entry of an earlier term. */
hidden byte writeSurvives;
#define requireWrite(condition) writeSurvives = (condition); assert(writeSurvives)

/* The log and the network. */

inline copyEntry(target, source) {
	target.term = source.term;
	target.voters = source.voters;
	target.outgoing = source.outgoing;
	target.configIndex = source.configIndex
}

inline appendOwn(n) {
	copyEntry(logOf[node[n].term].at[node[n].last + 1], config(n));
	node[n].last++;
	node[n].lastTerm = node[n].term;
	config(n).term = node[n].term;
	node[n].peer[n].match = node[n].last
}

inline compose(message, newKind, source, target, newTerm) {
	message.kind = newKind;
	message.from = source;
	message.to = target;
	message.term = newTerm;
	message.index = 0;
	message.lastTerm = 0;
	message.commit = 0;
	message.loss = 0;
	message.backed = false;
	message.outdated = false
}

inline move(into, original) {
	compose(into, original.kind, original.from, original.to, original.term);
	into.index = original.index;
	into.lastTerm = original.lastTerm;
	into.commit = original.commit;
	into.loss = original.loss;
	into.backed = original.backed;
	into.outdated = original.outdated;
	compose(original, 0, 0, 0, 0)
}

inline respond(responseKind) {
	sender = m.from;
	m.from = m.to;
	m.to = sender;
	m.kind = responseKind
}

/* Elections. */

inline resetPeer(progress) {
	progress.match = 0;
	progress.loss = 0;
	progress.proof = 0;
	progress.released = false
}

inline becomeFollower(n, newTerm) {
	node[n].voted = node[n].voted && newTerm == node[n].term;
	node[n].term = newTerm;
	node[n].role = Follower;
	node[n].backers = 0;
	node[n].sawWipe = false;
	node[n].committed = committedConfig(n).configIndex;
	for (i : 0 .. NODES - 1) {
		resetPeer(node[n].peer[i])
	}
}

inline becomeCandidate(n) {
	becomeFollower(n, node[n].term + 1);
	node[n].role = Candidate;
	node[n].voted = true;
	node[n].backers = only(n);
	printf("%d campaigns in term %d\n", n, node[n].term)
}

inline requestVote(n, p) {
	compose(m, Vote, n, p, node[n].term);
	m.index = node[n].last;
	m.lastTerm = node[n].lastTerm;
	m.backed = node[p].lost && meetsEveryMajority(n, node[n].backers) /* askAbstainers */
}

#define voteIsFree(n) (m.term > node[n].term || m.term == node[n].term && !node[n].voted)
#define abstains(n)   (on(ABSTAIN) && node[n].lost && !m.backed)

/* The code is stricter: a lost disk still defends the entries that it knows as committed. */
#define upToDate(n) (node[n].lost || m.lastTerm > node[n].lastTerm || m.lastTerm == node[n].lastTerm && m.index >= node[n].last)

inline handleVote(n) {
	becomeFollower(n, m.term);
	node[n].voted = true;
	printf("%d votes for %d in term %d\n", n, m.from, m.term);
	respond(VoteReply)
}

inline becomeLeader(n) {
	printf("%d leads term %d\n", n, node[n].term);
	assert(!hadLeader(node[n].term));
	requireWrite(node[n].term < ackedTerm || has(n, ackedTerm, ackedIndex));
	node[n].role = Leader;
	node[n].backers = 0;
	node[n].sawWipe = false;
	for (i : 0 .. node[n].last) {
		copyEntry(logOf[node[n].term].at[i], entry(n, i))
	}
	appendOwn(n)
}

/* Replication. An Append brings the leader's log through an index. */

inline sendEntries(n, p, through) {
	compose(m, Append, n, p, node[n].term);
	m.index = through;
	m.commit = entry(n, min(node[n].committed, through)).configIndex
}

inline handleAppend(n) {
	becomeFollower(n, m.term);
	if
	:: !has(n, m.term, m.index) ->
		node[n].lastTerm = logOf[m.term].at[m.index].term;
		node[n].last = m.index
	:: else
	fi;
	node[n].committed = min(max(node[n].committed, m.commit), node[n].last);
	printf("%d has the log of %d through entry %d\n", n, m.from, m.index);
	m.loss = (node[n].lost -> node[n].disk : 0);
	respond(AppendReply)
}

#define lateBetween(n, p) (late.kind == Append && late.from == n && late.to == p || late.kind == AppendReply && late.from == p && late.to == n)

inline acceptResponse(n, progress) {
	if
	:: m.loss == progress.loss -> progress.match = max(progress.match, m.index)
	:: m.loss != progress.loss && !m.outdated ->
		late.outdated = late.outdated || lateBetween(n, m.from);
		resetPeer(progress);
		progress.loss = m.loss;
		progress.match = m.index;
		if
		:: m.loss != 0 ->
			appendOwn(n);
			progress.proof = node[n].last;
			printf("%d hears of the loss, and appends entry %d\n", n, progress.proof)
		:: else
		fi
	:: else
	fi
}

#define counts(progress) (progress.loss == 0 || !on(UNCOUNTED))

inline findHolders(n, index) {
	holders = 0;
	for (i : 0 .. NODES - 1) {
		holders = holders | (counts(node[n].peer[i]) && node[n].peer[i].match >= index -> only(i) : 0)
	}
}

inline commitTo(n, index) {
	printf("%d commits entry %d in term %d\n", n, index, node[n].term);
	requireWrite(has(n, ackedTerm, min(index, ackedIndex)));
	node[n].committed = index;
	if
	:: index > ackedIndex ->
		ackedIndex = index;
		ackedTerm = node[n].term
	:: else
	fi;
	afterCommit(n)
}

/* Commits the next entry of the leader's term, if a quorum has it. */
inline advanceCommit(n) {
	next = node[n].committed + 1;
	do
	:: entry(n, next).term != node[n].term -> next++
	:: else -> break
	od;
	findHolders(n, next);
	if
	:: isQuorum(n, holders) -> commitTo(n, next)
	:: else
	fi
}

/* Membership changes. */

#define mayChangeMembers(n) (configCommitted(n) && config(n).outgoing == 0 && committedConfig(n).term == node[n].term)

inline appendMembers(n, newVoters, joint) {
	appendOwn(n);
	config(n).outgoing = (joint -> config(n).voters : 0);
	config(n).voters = newVoters;
	config(n).configIndex = node[n].last;
	printf("%d appends entry %d: voters %d, outgoing %d\n", n, node[n].last, config(n).voters, config(n).outgoing)
}

inline stepTo(n, wish) {
	if
	:: !on(JOINT) && size(wish ^ config(n).voters) == 1 -> appendMembers(n, wish, false)
	:: else -> appendMembers(n, wish, true)
	fi
}

inline afterCommit(n) {
	if
	:: configCommitted(n) && config(n).outgoing != 0 -> appendMembers(n, config(n).voters, false)
	:: !electable(n) -> becomeFollower(n, node[n].term)
	:: else
	fi
}

/* A wipe, and the way back. */

inline wipe(n) {
	printf("%d is wiped\n", n);
	becomeFollower(n, 0);
	node[n].lastTerm = 1;
	node[n].last = 0;
	node[n].committed = 0;
	node[n].disk++;
	node[n].lost = true;
#if WIPES > 1 && on(SHORT_CAMPAIGN)
	for (other : 0 .. NODES - 1) {
		if
		:: node[other].sawWipe -> becomeFollower(other, node[other].term)
		:: else -> node[other].sawWipe = node[other].role == Candidate
		fi
	}
	skip /* Spin rejects a loop at the end of a step */
#endif
}

#define proven(n, progress)   (!on(CONFIRM) || node[n].committed >= progress.proof || meetsEveryMajority(n, holders))
#define caughtUp(have, proof) (!on(CATCH_UP) || have >= proof)

inline restore(n, p, progress) {
	findHolders(n, progress.proof);
	if
	:: caughtUp(progress.match, progress.proof) && (progress.released || proven(n, progress)) ->
		progress.released = true;
		compose(m, DiskRestored, n, p, node[n].term);
		m.loss = progress.loss;
		m.index = progress.proof
	:: else -> m.kind = 0
	fi
}

#define provesDisk(n) (node[n].lost && m.term == node[n].term && m.loss == node[n].disk && caughtUp(node[n].last, m.index))

inline endLoss(n) {
	printf("%d ends its loss\n", n);
	node[n].lost = false;
	node[n].voted = true
}

/* Delivery. */

#define awaits(n, state) (node[n].role == state && node[n].term == m.term)

inline deliverRequest() {
	if
	:: m.kind == Vote && voteIsFree(m.to) && upToDate(m.to) && !abstains(m.to) -> handleVote(m.to)
	:: m.kind == Append && m.term >= node[m.to].term -> handleAppend(m.to)
	:: m.kind == DiskRestored && provesDisk(m.to) -> endLoss(m.to)
	:: else
	fi
}

inline deliverResponse() {
	if
	:: m.kind == VoteReply && awaits(m.to, Candidate) -> node[m.to].backers = node[m.to].backers | only(m.from)
	:: m.kind == AppendReply && awaits(m.to, Leader) -> acceptResponse(m.to, node[m.to].peer[m.from])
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
	delayIf(timing == LateRequest && m.kind != 0);
#endif
	deliverRequest();
#if LATE
	delayIf(timing == LateResponse && (m.kind == VoteReply || m.kind == AppendReply));
#endif
	deliverResponse()
}

/* The steps. Spin tries them in every order. */

#define leads(n) (node[n].role == Leader)
#define wins(n)  (node[n].role == Candidate && isQuorum(n, node[n].backers))

/* With a rule off, the search must find a lost write. A second leader of a term would end it with the other assertion. */
#define endsTooEarly(n) (OFF != 0 && hadLeader(node[n].term))

proctype Server(byte n) {
	do
	:: d_step { node[n].term < TERMS && !node[n].lost && electable(n) -> becomeCandidate(n) }
	:: d_step { wins(n) && !endsTooEarly(n) -> becomeLeader(n) }
	:: d_step { leads(n) && node[n].committed < node[n].last -> advanceCommit(n) }
	:: d_step { leads(n) && writes < WRITES -> writes++; appendOwn(n) }
	:: d_step { wipes < WIPES -> wipes++; wipe(n) }
	od
}

proctype Operator(byte n) {
	byte wish;
	do
	:: atomic {
		leads(n) && changes < CHANGES && mayChangeMembers(n) ->
		select (wish : 1 .. only(NODES) - 1);
		if
		:: d_step { wish != config(n).voters && size(wish) >= SMALLEST -> changes++; stepTo(n, wish) }
		:: else
		fi;
		wish = 0
	}
	od
}

proctype Link(byte n, p; mtype timing) {
	do
	:: d_step {
		possible(timing) && node[n].role == Candidate && !contains(node[n].backers, p) && polls(n, p) ->
		requestVote(n, p);
		exchange(timing)
	}
	:: d_step {
		possible(timing) && leads(n) ->
		sendEntries(n, p, node[n].last);
		exchange(timing)
	}
	:: d_step {
		possible(timing) && leads(n) && node[p].last + 1 < node[n].last ->
		sendEntries(n, p, node[p].last + 1);
		exchange(timing)
	}
	:: d_step {
		possible(timing) && leads(n) && node[n].peer[p].loss != 0 ->
		restore(n, p, node[n].peer[p]);
		exchange(timing)
	}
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
hidden byte goalWipedNodeLeads, goalChangeCompletes, goalBackedVote;

proctype Goals(byte n) {
	do
	:: atomic { leads(n) && node[n].disk > 0 && ackedTerm == node[n].term -> goalWipedNodeLeads = true }
#if CHANGES
	:: atomic { leads(n) && config(n).configIndex > 1 && changes == CHANGES && mayChangeMembers(n) -> goalChangeCompletes = true }
#endif
#if VOTERS % 2 == 0
	:: atomic { node[n].lost && node[n].voted -> goalBackedVote = true }
#endif
	od
}

init {
	byte n, p;
	atomic {
		logOf[1].at[0].term = 1;
		logOf[1].at[0].voters = only(VOTERS) - 1;
		node[0].role = Leader;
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
