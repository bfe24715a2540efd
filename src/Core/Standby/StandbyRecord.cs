using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// The agreement between two ensembles on which of them may acknowledge writes. The other ensemble is the standby. The record is part of the replicated state of each tree. The root tree's record is authoritative for all trees.
/// </summary>
/// <remarks>
/// <para>
/// <b>Generations.</b> Each change of the active ensemble begins a generation. The first ensemble uses odd numbers and the second even numbers, always above all generations that it knows, so the two never use the same number.
/// </para>
/// <para>
/// <b>Epochs.</b> Each generation has its own range of epochs above <see cref="Base"/>. The range has three parts: for the election in which a standby is
/// promoted, for the elections of the active ensemble, and for the elections of its standby. So the zxids of a generation are greater than all earlier zxids,
/// even if the ensembles do not know of each other's elections.
/// </para>
/// <para>An ensemble that elects a leader just before it learns of a switch may serve in the standby's range. The
/// standby then moves to a later epoch, so two leaders never serve in the same one. A server reports no generation from
/// a log that may still be truncated.</para>
/// </remarks>
internal sealed record StandbyRecord
{
    /// <summary>The maximum number of servers of an ensemble in a pair.</summary>
    public const int MaxServers = 255;

    /// <summary>The longest lease, in ms.</summary>
    public const int MaxLease = 3_600_000;

    private const int EpochsPerGeneration = 65_536;
    private const int EpochsForPromotion = 1_024;
    private const int FirstFollowingEpoch = 32_768;
    private const int EpochsOfRestore = 2_048;
    private const int MaxForks = 16;
    private const byte Format = 1;
    private const byte SecondFlag = 1;
    private const byte CompleteFlag = 2;
    private const byte NeedsCopyFlag = 4;
    private const byte AwaitsReturnFlag = 8;
    private const byte DetachedFlag = 16;
    private const byte EndingFlag = 32;
    private const byte ChecksTreesFlag = 64;

    /// <summary>The number that identifies this pair of ensembles; never 0.</summary>
    public required long Pair { get; init; }

    /// <summary>The current generation, starting at 1.</summary>
    public required int Generation { get; init; }

    /// <summary>Whether this copy of the record belongs to the second ensemble. An ensemble inverts the flag when it copies the record from the other ensemble.</summary>
    public required bool IsSecond { get; init; }

    /// <summary>An upper bound of all epochs that either ensemble used before they became a pair.</summary>
    public required Epoch Base { get; init; }

    /// <summary>Whether the standby has caught up at least once. Until then it cannot replace the active ensemble, so the active ensemble does not depend on it.</summary>
    public bool IsComplete { get; init; }

    /// <summary>Whether this ensemble wrote the record itself in order to become a standby. Its own transactions do not belong to the common history, so it needs a copy of the whole state. That copy replaces this record.</summary>
    public bool NeedsCopy { get; init; }

    /// <summary>
    /// Whether this generation began with a promotion, and the replaced ensemble has not caught up since. While this is true, the active ensemble needs no lease, because it could not get a lease from an unavailable ensemble.
    /// </summary>
    public bool AwaitsReturn { get; init; }

    /// <summary>Whether this ensemble has left the pair: see <see cref="PairRole.Detached"/>.</summary>
    public bool IsDetached { get; init; }

    /// <summary>
    /// Whether the active ensemble is about to leave the pair. It still obeys the lease, but the standby must no longer
    /// rely on that.
    /// </summary>
    public bool IsEnding { get; init; }

    /// <summary>
    /// Whether the last promotion lacks the operator's consent to mixed trees. Earlier versions never set it.
    /// </summary>
    public bool ChecksTrees { get; init; }

    /// <summary>The number of the planned switch for which this tree is closed to writes; 0 if the tree is open. Always 0 in the root tree.</summary>
    public long Switch { get; init; }

    /// <summary>
    /// Milliseconds for which a server of the active ensemble may serve clients after a majority of the standby's servers has granted permission; 0 for no limit.
    /// With a limit, a promotion does not require the operator to state that the active ensemble is stopped.
    /// </summary>
    public int Lease { get; init; }

    /// <summary>The time in ms after which all previously granted leases have expired, including a margin for clock drift.</summary>
    public int LeaseWait => Lease + (Lease / 4);

    /// <summary>For each of the most recent promotions, the last transaction of this tree before the promotion. Later transactions of the replaced ensemble are not part of the history.</summary>
    public IReadOnlyList<StandbyFork> Forks { get; init; } = [];

    /// <summary>The ensemble that was active first.</summary>
    public required StandbyEnsemble First { get; init; }

    /// <summary>The ensemble that was the standby first.</summary>
    public required StandbyEnsemble Second { get; init; }

    /// <summary>The key with which both ensembles sign their messages to each other. A secret.</summary>
    public required ReadOnlyMemory<byte> Key { get; init; }

    /// <summary>The key for session passwords that both ensembles accept, so that sessions survive a switch; empty if the ensembles do not use TLS. A secret.</summary>
    public ReadOnlyMemory<byte> SessionKey { get; init; }

    /// <summary>The generation of the last promotion; 0 if no promotion has occurred.</summary>
    public int LastPromotion => Forks.Count > 0 ? Forks[^1].Generation : 0;

    /// <summary>The parts of the tree's history that promotions have replaced.</summary>
    public IEnumerable<HistoryGap> Gaps => Forks.Select(f => new HistoryGap(f.Last, PromotionEpoch(f.Generation)));

    /// <summary>Whether this ensemble is the active one.</summary>
    public bool IsActive => (Generation % 2 == 1) != IsSecond;

    /// <summary>The role of this ensemble, unless the other one has begun a later generation.</summary>
    public PairRole Role => IsDetached ? PairRole.Detached : IsActive ? PairRole.Active : PairRole.Standby;

    /// <summary>This ensemble.</summary>
    public StandbyEnsemble Own => IsSecond ? Second : First;

    /// <summary>The other ensemble.</summary>
    public StandbyEnsemble Remote => IsSecond ? First : Second;

    /// <summary>The lowest generation above all known ones that this ensemble may begin.</summary>
    /// <param name="known">The highest known generation.</param>
    public int NextOwnGeneration(int known) => (known + 1) % 2 == (IsSecond ? 0 : 1) ? known + 1 : known + 2;

    /// <summary>The first epoch for the election in which a standby is promoted.</summary>
    public Epoch PromotionEpoch(int generation) => EpochOf(generation, 0);

    /// <summary>The first epoch of the active ensemble's elections.</summary>
    public Epoch ActiveEpoch(int generation) => EpochOf(generation, EpochsForPromotion);

    /// <summary>The first epoch of the standby's elections. It is above all epochs of the active ensemble, so the standby can log that ensemble's transactions.</summary>
    public Epoch FollowingEpoch(int generation) => EpochOf(generation, FirstFollowingEpoch);

    /// <summary>Returns the generation that a promotion in this epoch begins; null if the epoch is not reserved for a promotion.</summary>
    public int? PromotedGenerationOf(Epoch epoch)
    {
        var offset = epoch.Value - Base.Value;
        return offset >= EpochsPerGeneration && offset % EpochsPerGeneration < EpochsForPromotion ? offset / EpochsPerGeneration : null;
    }

    /// <summary>The generation to which an epoch belongs; 0 for epochs from before the pair was formed.</summary>
    public int GenerationOf(Epoch epoch) => Math.Max(0, (epoch.Value - Base.Value) / EpochsPerGeneration);

    /// <summary>
    /// Returns the lowest epoch for a restored tree of the active ensemble. It skips the epochs of the lost history,
    /// but stays in their range, so that a promotion still uses later ones.
    /// </summary>
    /// <param name="last">The last epoch in the restored data.</param>
    /// <returns><see cref="Epoch.None"/> if this ensemble is not active, or if the range is used up.</returns>
    public Epoch EpochAfterRestore(Epoch last)
    {
        var start = Epoch.Max(last, ActiveEpoch(Generation));
        var later = new Epoch((int)Math.Min((long)start.Value + EpochsOfRestore, int.MaxValue));
        return IsActive && RangeOf(later) == RangeOf(start) ? later : Epoch.None;
    }

    /// <summary>Whether a leader's epoch follows from <see cref="EpochAfterRestore"/>.</summary>
    /// <param name="last">The epoch of the tree's last transaction.</param>
    /// <param name="current">The leader's epoch.</param>
    public bool ShowsRestore(Epoch last, Epoch current) => EpochAfterRestore(last) is var later
        && later != Epoch.None && current >= later && RangeOf(current) == RangeOf(later);

    /// <summary>
    /// Whether all transactions of an epoch began in this pair, and so used 2PC whatever their callers requested. A
    /// standby copies trees, not acceptors, and only 2PC writes the outcome to a tree before it informs the caller.
    /// </summary>
    public bool UsedOnlyTwoPhase(long epoch) => epoch >= ActiveEpoch(1).Value;

    /// <summary>Whether a promotion has lost a transaction, which only the replaced ensemble had.</summary>
    public bool IsCutOff(Zxid zxid) => Forks.Count > 0 && Gaps.Any(g => g.Contains(zxid));

    /// <summary>
    /// Checks that this ensemble's voters are the servers in this record, except for one that a reconfiguration has
    /// added or removed. Returns the problem and the remedy, or null. Majorities of the recorded servers grant
    /// permissions, so each must share a server with every quorum that can promote.
    /// </summary>
    /// <param name="configuration">The current quorum configuration.</param>
    public string? FindServerListProblem(QuorumConfiguration configuration)
    {
        ArgumentNullException.ThrowIfNull(configuration);
        var voters = configuration.Participants;
        var tolerated = configuration.Version == Zxid.Zero ? 0 : 1;
        return (HasVoters(configuration)
                || QuorumOverlap.CountDifferent(voters, Own.Servers.Select(s => s.Id)) <= tolerated)
            && voters.All(s => configuration.WeightOf(s) == 1 && configuration.CanLead(s)) ? null
            : $"servers {string.Join(", ", voters)} vote, but the pair began with {string.Join(", ", Own.Servers.Select(s => s.Id))}: restore that server list, or end the pair";
    }

    /// <summary>Whether this record lists exactly the voters of this ensemble.</summary>
    internal bool HasVoters(QuorumConfiguration configuration) => Own.Servers.Count == configuration.Participants.Count
        && Own.Servers.All(s => configuration.IsParticipant(s.Id));

    /// <summary>Returns the record with other voters of this ensemble and of the other one.</summary>
    internal StandbyRecord WithServers(IReadOnlyList<StandbyServer> own, IReadOnlyList<StandbyServer> remote) =>
        this with
        {
            First = First with { Servers = IsSecond ? remote : own },
            Second = Second with { Servers = IsSecond ? own : remote },
        };

    /// <summary>Returns the last transaction that two histories of a tree have in common.</summary>
    /// <param name="own">The promotions in one history.</param>
    /// <param name="other">The promotions in the other history.</param>
    /// <returns>Null if no promotion has separated them.</returns>
    public static Zxid? FindFork(IReadOnlyList<StandbyFork> own, IReadOnlyList<StandbyFork> other)
    {
        StandbyFork[] different = [.. own.Except(other), .. other.Except(own)];
        return different.Length == 0 ? null : different.Min(f => f.Last);
    }

    /// <summary>Begins the next generation of this ensemble by a promotion.</summary>
    /// <param name="generation">The generation.</param>
    /// <param name="last">The last transaction of this tree.</param>
    public StandbyRecord Promote(int generation, Zxid last) => this with
    {
        Generation = generation,
        Switch = 0,
        AwaitsReturn = true,
        IsEnding = false,
        Forks = [.. Forks.Skip(Math.Max(0, Forks.Count + 1 - MaxForks)), new StandbyFork(generation, last)],
    };

    /// <summary>
    /// Returns the record of a detached standby. Like a standby without a complete copy, it cannot serve or be
    /// promoted.
    /// </summary>
    public StandbyRecord Detach() =>
        this with { IsDetached = true, IsComplete = false, Generation = IsActive ? Generation + 1 : Generation };

    /// <summary>Encodes a record.</summary>
    /// <param name="output">Receives the bytes.</param>
    /// <param name="record">The record; null ends the pair.</param>
    public static void Encode(IBufferWriter<byte> output, StandbyRecord? record)
    {
        var writer = new CompactWriter(output);
        writer.Byte(record is null ? (byte)0 : Format);
        if (record is null)
        {
            return;
        }

        writer.Fixed64(record.Pair);
        writer.Unsigned((uint)record.Generation);
        writer.Byte((byte)((record.IsSecond ? SecondFlag : 0) | (record.IsComplete ? CompleteFlag : 0)
            | (record.NeedsCopy ? NeedsCopyFlag : 0) | (record.AwaitsReturn ? AwaitsReturnFlag : 0)
            | (record.IsDetached ? DetachedFlag : 0) | (record.IsEnding ? EndingFlag : 0)
            | (record.ChecksTrees ? ChecksTreesFlag : 0)));
        writer.Unsigned((uint)record.Base.Value);
        writer.Fixed64(record.Switch);
        writer.Unsigned((uint)record.Lease);
        Encode(writer, record.Forks);
        Encode(writer, record.First);
        Encode(writer, record.Second);
        writer.Bytes(record.Key.Span);
        writer.Bytes(record.SessionKey.Span);
    }

    /// <summary>Decodes a record.</summary>
    /// <returns>The record; null if the pair was ended.</returns>
    /// <exception cref="FormatException">The bytes are not a record.</exception>
    public static StandbyRecord? Decode(ReadOnlySpan<byte> input)
    {
        var reader = new CompactReader(input);
        var format = reader.Byte("format of a standby record");
        if (format == 0)
        {
            reader.ExpectEnd("a standby record");
            return null;
        }

        if (format != Format)
        {
            throw new FormatException($"standby record format {format} is not known; this program reads format {Format}");
        }

        var pair = reader.Fixed64("pair");
        var generation = reader.Unsigned32("generation");
        var flags = reader.Byte("flags");
        var first = reader.Unsigned32("epoch");
        if (generation == 0 || first + ((generation + 2L) * EpochsPerGeneration) > int.MaxValue)
        {
            throw new FormatException($"generation {generation} above epoch {first} is out of range");
        }

        var closed = reader.Fixed64("switch");
        var lease = reader.Unsigned32("lease");
        if (lease > MaxLease)
        {
            throw new FormatException($"a lease of {lease} ms is longer than {MaxLease} ms");
        }

        var forks = DecodeForks(ref reader);
        var record = new StandbyRecord
        {
            Pair = pair,
            Generation = (int)generation,
            IsSecond = (flags & SecondFlag) != 0,
            IsComplete = (flags & CompleteFlag) != 0,
            NeedsCopy = (flags & NeedsCopyFlag) != 0,
            AwaitsReturn = (flags & AwaitsReturnFlag) != 0,
            IsDetached = (flags & DetachedFlag) != 0,
            IsEnding = (flags & EndingFlag) != 0,
            ChecksTrees = (flags & ChecksTreesFlag) != 0,
            Base = new Epoch((int)first),
            Switch = closed,
            Lease = (int)lease,
            Forks = forks,
            First = DecodeEnsemble(ref reader),
            Second = DecodeEnsemble(ref reader),
            Key = reader.Bytes("key").ToArray(),
            SessionKey = reader.Bytes("key of session passwords").ToArray(),
        };
        reader.ExpectEnd("a standby record");
        return record;
    }

    /// <summary>Returns the pair's state, without the key.</summary>
    public override string ToString() => IsDetached
        ? $"detached from {Remote.Name}"
        : $"generation {Generation}, active: {(IsActive ? Own : Remote).Name}";

    private int RangeOf(Epoch epoch) => (epoch.Value - Base.Value) / FirstFollowingEpoch;

    private Epoch EpochOf(int generation, int offset) => new(Base.Value + (generation * EpochsPerGeneration) + offset);

    internal static void Encode(CompactWriter writer, IReadOnlyList<StandbyFork> forks)
    {
        writer.Unsigned((uint)forks.Count);
        foreach (var fork in forks)
        {
            writer.Unsigned((uint)fork.Generation);
            writer.Fixed64(fork.Last.Value);
        }
    }

    internal static StandbyFork[] DecodeForks(ref CompactReader reader)
    {
        var forks = new StandbyFork[reader.Count(smallest: 9, MaxForks, "promotions")];
        for (var i = 0; i < forks.Length; i++)
        {
            forks[i] = new StandbyFork((int)reader.Unsigned32("generation"), new Zxid(reader.Fixed64("zxid")));
        }

        return forks;
    }

    private static void Encode(CompactWriter writer, StandbyEnsemble ensemble)
    {
        writer.Text(ensemble.Name);
        writer.Text(ensemble.ClusterId);
        writer.Byte(ensemble.UsesTls ? (byte)1 : (byte)0);
        Encode(writer, ensemble.Servers);
    }

    internal static void Encode(CompactWriter writer, IReadOnlyList<StandbyServer> servers)
    {
        writer.Unsigned((uint)servers.Count);
        foreach (var server in servers)
        {
            writer.Unsigned((uint)server.Id.Value);
            writer.Text(server.Address);
        }
    }

    private static StandbyEnsemble DecodeEnsemble(ref CompactReader reader)
    {
        var name = reader.Text("name of an ensemble");
        var clusterId = reader.Text("clusterId");
        var usesTls = reader.Byte("flag") != 0;
        return new StandbyEnsemble(name, DecodeServers(ref reader)) { ClusterId = clusterId, UsesTls = usesTls };
    }

    internal static StandbyServer[] DecodeServers(ref CompactReader reader)
    {
        var servers = new StandbyServer[reader.Count(smallest: 2, MaxServers, "servers")];
        for (var i = 0; i < servers.Length; i++)
        {
            servers[i] = new StandbyServer(new ServerId((int)reader.Unsigned32("server id")), reader.Text("address"));
        }

        return servers;
    }
}

/// <summary>One ensemble of a pair.</summary>
/// <param name="Name">Its display name.</param>
/// <param name="Servers">Its voting servers.</param>
internal sealed record StandbyEnsemble(string Name, IReadOnlyList<StandbyServer> Servers)
{
    /// <summary>Its <c>clusterId</c>.</summary>
    public string ClusterId { get; init; } = string.Empty;

    /// <summary>Whether its addresses use TLS.</summary>
    public bool UsesTls { get; init; }
}

/// <summary>A server that the other ensemble can call.</summary>
/// <param name="Id">The server's id. A server of the other ensemble may have the same id.</param>
/// <param name="Address">A client address, <c>host:port</c>.</param>
internal readonly record struct StandbyServer(ServerId Id, string Address);

/// <summary>The point at which a promoted standby has continued the history of one tree.</summary>
/// <param name="Generation">The generation that began with the promotion.</param>
/// <param name="Last">The last transaction before the promotion.</param>
internal readonly record struct StandbyFork(int Generation, Zxid Last);
