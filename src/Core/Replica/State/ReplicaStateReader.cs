using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica.Events;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.State;

/// <summary>
/// Reads a copy of the state in slices. Reconfigurations, sessions and atomic commit records come first, as they were when the copy began. The slices of the tree follow, which
/// are fuzzy. The cached replies come last. See <see cref="SessionTable.ToCopy"/> for sessions that are listed twice.
/// </summary>
internal sealed class ReplicaStateReader(
    TreeStateReader tree, KeyValuePair<long, int>[] sessions, IEnumerable<TransactionRecordSet> roles,
    Membership? settled, Membership? latest, StandbyRecord? standby, ReadOnlyMemory<byte> pairSessionKey,
    ReplyCacheSerializer results, AclHistory? acls, EpochEnd[] ends) : IStateReader
{
    /// <summary>The first byte of a slice of sessions.</summary>
    public const byte Section = (byte)'S';

    /// <summary>The first byte of the slice of reconfigurations. The slice is omitted if there never was one.</summary>
    public const byte MembershipSection = (byte)'C';

    /// <summary>The first byte of the slice with the record of a pair of ensembles, and its key of session passwords. The slice is omitted if there is neither.</summary>
    public const byte StandbySection = (byte)'P';

    private const int BytesOfSession = 11;
    private readonly TransactionRecordSerializer _roles = new(roles);
    private readonly ArrayBufferWriter<byte> _aclBytes = new();
    private long _nextAcl;
    private long _endOfAcls;
    private bool _replicatedDone;
    private bool _aclsDone;
    private int _next;
    private bool _sessionsDone;
    private bool _treeDone;
    private bool _endsDone = ends.Length == 0;
    private bool _membershipDone = latest is null;
    private bool _standbyDone = standby is null && pairSessionKey.IsEmpty;

    public Zxid Zxid => tree.Zxid;

    /// <summary>
    /// The start of a slice of former ACLs. Earlier versions refuse unknown slices, so it has the form of a slice
    /// without reconfigurations, whose last field they ignore. The real reconfigurations are repeated afterwards.
    /// </summary>
    public static ReadOnlySpan<byte> FormerAcls => [MembershipSection, 0, 1, (byte)'H', 0];

    /// <summary>The start of the slice with the ends of epochs. It has the same form, and is the first slice.</summary>
    public static ReadOnlySpan<byte> EpochEnds => [MembershipSection, 0, 1, (byte)'E', 0];

    public bool ReadNext(IBufferWriter<byte> output, int targetBytes)
    {
        if (!_replicatedDone)
        {
            _replicatedDone = !ReadReplicated(output, targetBytes);
            return !_replicatedDone || acls is not null;
        }

        if (_aclsDone)
        {
            WriteMembership(output, settled, latest);
            return false;
        }

        _aclBytes.ResetWrittenCount();
        _nextAcl = acls!.Write(new CompactWriter(_aclBytes), _nextAcl, _endOfAcls, targetBytes);
        output.Write(FormerAcls);
        new CompactWriter(output).Bytes(_aclBytes.WrittenSpan);
        _aclsDone = _nextAcl >= _endOfAcls;
        return !_aclsDone || latest is not null;
    }

    private bool ReadReplicated(IBufferWriter<byte> output, int targetBytes)
    {
        if (!_endsDone)
        {
            _endsDone = true;
            WriteEpochEnds(output);
            return true;
        }

        if (!_membershipDone)
        {
            _membershipDone = true;
            WriteMembership(output, settled, latest);
            return true;
        }

        if (!_standbyDone)
        {
            _standbyDone = true;
            WriteStandby(output, standby, pairSessionKey.Span);
            return true;
        }

        if (_sessionsDone)
        {
            if (!_roles.IsDone)
            {
                _roles.WriteNext(output, targetBytes);
                return true;
            }

            if (!_treeDone)
            {
                _treeDone = !tree.ReadNext(output, targetBytes);
                if (_treeDone)
                {
                    results.Begin();
                    _endOfAcls = acls?.End ?? 0;
                }

                return !_treeDone || !results.IsDone;
            }

            results.WriteNext(output, targetBytes);
            return !results.IsDone;
        }

        var count = Math.Min(sessions.Length - _next, Math.Max(1, targetBytes / BytesOfSession));
        var writer = new CompactWriter(output);
        writer.Byte(Section);
        writer.Unsigned((uint)count);
        foreach (var (id, timeout) in sessions.AsSpan(_next, count))
        {
            writer.Fixed64(id);
            writer.Unsigned((uint)timeout);
        }

        _next += count;
        _sessionsDone = _next == sessions.Length;
        return true;
    }

    private void WriteEpochEnds(IBufferWriter<byte> output)
    {
        var list = new ArrayBufferWriter<byte>();
        var writer = new CompactWriter(list);
        writer.Unsigned((uint)ends.Length);
        foreach (var (last, next) in ends)
        {
            writer.Fixed64(last.Value);
            writer.Unsigned((uint)next.Value);
        }

        output.Write(EpochEnds);
        new CompactWriter(output).Bytes(list.WrittenSpan);
    }

    /// <summary>Writes the slice of a pair of ensembles.</summary>
    internal static void WriteStandby(IBufferWriter<byte> output, StandbyRecord? standby, ReadOnlySpan<byte> sessionKey)
    {
        var record = new ArrayBufferWriter<byte>();
        StandbyRecord.Encode(record, standby);
        var writer = new CompactWriter(output);
        writer.Byte(StandbySection);
        writer.Bytes(sessionKey);
        writer.Bytes(record.WrittenSpan);
    }

    /// <summary>Reads the slice of a pair of ensembles.</summary>
    /// <exception cref="FormatException">The slice is malformed.</exception>
    internal static (StandbyRecord? Record, ReadOnlyMemory<byte> SessionKey) ReadStandby(ReadOnlySpan<byte> slice)
    {
        var reader = new CompactReader(slice[1..]);
        var key = reader.Bytes("key of session passwords").ToArray();
        var record = StandbyRecord.Decode(reader.Bytes("standby record"));
        reader.ExpectEnd("a slice of a pair of ensembles");
        return (record, key);
    }

    /// <summary>Writes the slice of reconfigurations.</summary>
    internal static void WriteMembership(IBufferWriter<byte> output, Membership? settled, Membership? latest)
    {
        var writer = new CompactWriter(output);
        writer.Byte(MembershipSection);
        foreach (var membership in new[] { settled, latest })
        {
            var quorum = new ArrayBufferWriter<byte>();
            if (membership is not null)
            {
                QuorumConfigurationCodec.Encode(quorum, membership.Quorum);
            }

            writer.Bytes(quorum.WrittenSpan);
            writer.Bytes(membership is null ? [] : membership.Text.Span);
        }
    }
}
