using System.Collections.Immutable;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Separates the transactions that are newer than an acceptor's log from those that may be older. An acceptor with a
/// new log cannot know whether it had another one, with votes and promises for the older transactions.
/// </summary>
/// <remarks>
/// The acceptor asks the leader of each existing tree for a transaction id, and stores these ids. It also abstains from
/// transactions that its ensemble's lineage may lack. Such a transaction ends when a majority of acceptors with their
/// old logs runs. A server that has seen the root tree without any transaction knows that its log is complete.
/// </remarks>
/// <param name="Root">A zxid that the root tree had at some time after the log was created; null until known.</param>
/// <param name="FirstIds">By the zxid of a tree's creation: an id that the tree has allocated after that time.</param>
internal sealed record AcceptorHorizon(Zxid? Root, ImmutableSortedDictionary<Zxid, TransactionId> FirstIds)
{
    /// <summary>The horizon of a log that was just created: every transaction may be older.</summary>
    public static AcceptorHorizon Unknown { get; } = new(null, ImmutableSortedDictionary<Zxid, TransactionId>.Empty);

    /// <summary>The horizon of a log that is as old as the ensemble: no transaction is older.</summary>
    public static AcceptorHorizon Complete { get; } = Unknown with { Root = Zxid.Zero };

    /// <summary>Whether an id of the tree is still needed to recognize its new transactions.</summary>
    /// <param name="created">The zxid of the tree's creation; zero for the root tree.</param>
    public bool NeedsId(Zxid created) => Root != Zxid.Zero && !(created > Root) && !FirstIds.ContainsKey(created);

    /// <summary>Whether a transaction may be older than the log.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="homeCreated">The zxid of the creation of its coordinator's tree; null if unknown.</param>
    public bool MayBeOlder(TransactionId id, Zxid? homeCreated) => homeCreated is { } created
        ? NeedsId(created) || (FirstIds.TryGetValue(created, out var first) && id < first)
        : Root != Zxid.Zero;
}
