using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Grains.Standby;

/// <summary>
/// Finds out whether the active ensemble has deleted a tree before the standby copied its last records. Transactions of other trees must not wait for these records.
/// </summary>
internal sealed class DeletedTreeCheck(RootStandby standby)
{
    /// <summary>
    /// Takes the place of a tree's identity in the signature of the request. The request contains the creation zxid and
    /// the name of a tree; the response is one byte.
    /// </summary>
    private const string Identity = "is a tree deleted";

    /// <summary>On the standby: whether a tree is certainly deleted.</summary>
    /// <param name="name">The tree.</param>
    /// <param name="waiter">The tree that waits for it.</param>
    /// <param name="receivedAt">Monotonic ms at which the waiting transaction was received.</param>
    public async Task<bool> IsDeletedAsync(string name, string waiter, long receivedAt)
    {
        if (name == TreeName.Root || await ReadRootAsync(name) is not (var status, var created))
        {
            return false;
        }

        if (waiter != TreeName.Root)
        {
            return created is null && status.Standby?.CompleteAt >= receivedAt;
        }

        // The root tree itself is waiting. It cannot copy the deletion, because the deletion follows the waiting
        // transaction in its log. So ask the active ensemble.
        return created is { } known ? await AskActiveAsync(name, known) : status.LastApplied == status.LastLogged;
    }

    /// <summary>On the active ensemble: answers the standby's request.</summary>
    /// <returns>The signed response; null if the request is of another kind.</returns>
    public async Task<byte[]?> TryAnswerAsync(StandbyRecord record, byte[] signed)
    {
        if (StandbyEnvelope.Open(record.Key.Span, Identity, signed) is not { Length: > sizeof(long) } question)
        {
            return null;
        }

        // A server that has not applied the tree's creation yet cannot know whether the tree was deleted, and answers that it was not.
        var created = new Zxid(BinaryPrimitives.ReadInt64BigEndian(question.Span));
        var isDeleted = await ReadRootAsync(Encoding.ASCII.GetString(question.Span[sizeof(long)..])) is { } root && root.Status.LastApplied >= created && root.Created != created;
        return StandbyEnvelope.SealAnswer(record.Key.Span, signed, [isDeleted ? (byte)1 : (byte)0]);
    }

    private async Task<bool> AskActiveAsync(string name, Zxid created)
    {
        if (standby.State.Record is not { Remote.Servers: { Count: > 0 } servers } record || standby.Remote is not { } remote)
        {
            return false;
        }

        var question = new byte[sizeof(long) + name.Length];
        BinaryPrimitives.WriteInt64BigEndian(question, created.Value);
        Encoding.ASCII.GetBytes(name, question.AsSpan(sizeof(long)));
        var signed = StandbyEnvelope.Seal(record.Key.Span, Identity, question);
        try
        {
            var answer = await remote.AskAsync(record.Remote, servers[RandomNumberGenerator.GetInt32(servers.Count)], TreeName.Root, signed);
            return StandbyEnvelope.OpenAnswer(record.Key.Span, signed, answer) is { Span: [1] };
        }
        catch (IOException)
        {
            // The next check asks again.
            return false;
        }
    }

    private async Task<RootView?> ReadRootAsync(string name) => standby.Find(TreeName.Root) is { } root
        ? await root.InspectAsync(core => new RootView(core.Status, core.Report(ReplicaReportParts.Trees, int.MaxValue).Trees.Where(t => t.Name == name).Select(t => (Zxid?)t.Created).FirstOrDefault()))
        : null;

    /// <summary>The state of the root tree, and the creation zxid that it lists for a tree; null if it does not list the tree.</summary>
    private sealed record RootView(ReplicaStatus Status, Zxid? Created);
}
