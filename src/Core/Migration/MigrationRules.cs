using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Migration;

/// <summary>
/// The conditions under which a server may decide about a migration. Each <c>Find</c> method returns the reason for a
/// refusal with its remedy, or null.
/// </summary>
internal static class MigrationRules
{
    /// <summary>The number of epochs that ZooKeeper may use during a migration.</summary>
    public const int EpochsOfMigration = MigrationStatus.EpochsOfMigration;

    /// <summary>Checks whether an ensemble may begin to follow ZooKeeper.</summary>
    public static string? FindFollowObstacle(PairRole role, QuorumConfiguration ensemble) =>
        EnsembleRoles.FindProblem(role, PairRole.Migrating) is { } problem ? $"this server cannot follow: {problem}"
        : ensemble.Members.Any(m => m.Role == MemberRole.Witness)
            ? "a witness cannot follow ZooKeeper: remove it from the server list until the migration is over"
        : null;

    /// <summary>Whether a server knows all commits. A replaced leader may serve without knowing of a pair.</summary>
    /// <param name="applied">The last transaction that it has applied.</param>
    /// <param name="answers">The ends of the logs of the voters that have answered it.</param>
    /// <param name="ensemble">The servers.</param>
    public static bool IsCurrent(
        Zxid applied, IEnumerable<(ServerId Server, long Last)> answers, QuorumConfiguration ensemble) =>
        ensemble.IsQuorum([.. answers.Where(a => a.Last <= applied.Value).Select(a => a.Server)]);

    /// <summary>Completes the first record of a migration: its number, the servers' ids and the epochs.</summary>
    /// <param name="draft">A record with the copy, the addresses, the credentials and ZooKeeper's epoch.</param>
    /// <param name="before">This server's present record, if any.</param>
    /// <param name="ensemble">The new servers.</param>
    /// <param name="freeIds">The server ids that ZooKeeper does not use.</param>
    /// <param name="accepted">The accepted epoch of this server's root tree.</param>
    /// <returns>The record, or the refusal.</returns>
    public static (MigrationRecord? Record, string? Refusal) Begin(
        MigrationRecord draft,
        MigrationRecord? before,
        QuorumConfiguration ensemble,
        IEnumerable<int> freeIds,
        Epoch accepted)
    {
        var ids = ensemble.Members.Select(m => m.Id.Value).Order().Zip(freeIds).ToDictionary();
        var last = Math.Max(accepted.Value, draft.SourceEpoch);
        var isReplaced = before is { State: MigrationStage.Completed } && draft.SourceEpoch < before.EpochOffset
            && (before.Source.Intersect(draft.Source, StringComparer.Ordinal).Any()
                || before.ElectionAddresses.Intersect(draft.ElectionAddresses, StringComparer.Ordinal).Any());
        var refusal = ids.Count < ensemble.Members.Count
                ? "ZooKeeper's ensemble has too few free server ids between 1 and 254"
            : isReplaced
                ? "this ensemble has replaced ZooKeeper, whose servers run again with their old data: stop them. "
                    + "To follow them nevertheless, start the new servers without data"
            : last > (int.MaxValue / 2) - EpochsOfMigration
                ? $"epoch {last} is too high: not enough epochs are left for this ensemble"
            : null;
        return (refusal is not null ? null : draft with
        {
            Number = (before?.Number ?? 0) + 1,
            State = MigrationStage.Following,
            Before = before?.Root.Value ?? 0,
            SourceIds = ids,
            EpochOffset = last + EpochsOfMigration,
        }, refusal);
    }

    /// <summary>Checks a repeated request to follow.</summary>
    public static string? FindRepeatObstacle(
        MigrationRecord present, IEnumerable<string> source, bool hasCredentials, QuorumConfiguration ensemble) =>
        !present.Source.Intersect(source, StringComparer.Ordinal).Any()
            ? $"this ensemble already follows {string.Join(',', present.Source)}: cancel that first"
        : !hasCredentials && !present.HasJoined && (present.UsesTls || present.User.Length > 0)
            ? "this ensemble follows ZooKeeper with TLS or a password between the servers: repeat these options, "
                + "or use 'gk migrate cancel' first"
        : FindServerWithoutId(present, ensemble);

    /// <summary>Checks whether the servers may join ZooKeeper's ensemble.</summary>
    /// <param name="record">This server's record, if any.</param>
    /// <param name="phase">The phase of this server's proxy, if it has one.</param>
    /// <param name="ensemble">The new servers.</param>
    public static string? FindJoinObstacle(
        MigrationRecord? record, LeaderProxyPhase? phase, QuorumConfiguration ensemble)
    {
        if (record is not { IsActive: true })
        {
            return "this ensemble does not follow ZooKeeper: run 'gk migrate follow' first";
        }

        // After an interrupted switch, ZooKeeper may have no leader until the new servers join again.
        if (!record.HasJoined && phase is not (LeaderProxyPhase.Following or LeaderProxyPhase.Joined))
        {
            return "the new servers do not follow ZooKeeper yet: wait until 'gk migrate follow' returns";
        }

        return FindServerWithoutId(record, ensemble)
            ?? (ensemble.Members.Any(m => m.Role == MemberRole.Participant && (m.Weight != 1 || m.Group is not null))
                ? "ZooKeeper's reconfig counts each new server once, but this ensemble has weights or groups: "
                    + "remove them until the migration is over"
                : null);
    }

    /// <summary>Checks whether the servers may continue after ZooKeeper's servers were stopped.</summary>
    /// <param name="last">ZooKeeper's last transaction; zero for the newest one of the new servers.</param>
    /// <param name="servers">The last zxid and the current epoch of each voter that has answered.</param>
    /// <param name="ensemble">The new servers.</param>
    public static string? FindFinishObstacle(
        Zxid last, IEnumerable<(ServerId Server, long Last, int Epoch)> servers, QuorumConfiguration ensemble)
    {
        var known = servers.Where(s => s.Epoch > 0).ToList();
        last = last == Zxid.Zero ? new Zxid(known.Select(s => s.Last).DefaultIfEmpty().Max()) : last;
        var complete = known.Where(s => HasAll(last, s.Last, s.Epoch)).Select(s => s.Server).ToList();
        return ensemble.IsQuorum(complete) ? null
            : $"{complete.Count} of {ensemble.Participants.Count} servers have transaction {last}, which is not a "
                + "majority: start ZooKeeper again until the others have it, too";
    }

    /// <summary>
    /// Returns whether a server has all transactions up to a zxid. A server that has received a snapshot may report the
    /// start of an epoch (counter 0). Other servers with the same history report their last transaction, which is from
    /// an earlier epoch. For such a zxid, the method therefore compares their current epoch.
    /// </summary>
    public static bool HasAll(Zxid last, long own, int epoch) =>
        own >= last.Value || (last.Counter == 0 && epoch >= last.Epoch.Value);

    /// <summary>Finds a server that was added after the ids in ZooKeeper's ensemble had been assigned.</summary>
    private static string? FindServerWithoutId(MigrationRecord record, QuorumConfiguration ensemble) =>
        record.State == MigrationStage.Following
        && ensemble.Members.Select(m => m.Id).Where(s => !record.SourceIds.ContainsKey(s.Value)).ToList()
            is [var id, ..]
            ? $"server {id} was added after 'gk migrate follow', and cannot follow ZooKeeper: "
                + "use 'gk migrate cancel', then 'gk migrate follow' again"
            : null;
}
