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

/// <summary>Builds a state from the slices of a <see cref="ReplicaStateReader"/>.</summary>
internal sealed class ReplicaStateWriter(ReplicaState target) : IStateWriter
{
    private readonly TreeStateWriter _tree = new();
    private readonly SessionTable _sessions = new();
    private readonly TransactionRecordTable _roles = new();
    private readonly ReplyCache _results = new();
    private AclHistory? _acls;
    private EpochEnd[] _ends = [];
    private Membership? _settled;
    private Membership? _latest;
    private (StandbyRecord? Record, ReadOnlyMemory<byte> SessionKey) _standby;

    public void Expect(long bytes) => _tree.Expect(bytes);

    public void Write(ReadOnlySpan<byte> slice)
    {
        if (slice.IsEmpty)
        {
            throw new FormatException("an empty slice of a state");
        }

        switch (slice[0])
        {
            case TreeStateReader.Section:
                _tree.Write(slice);
                break;
            case ReplicaStateReader.Section:
                WriteSessions(slice[1..]);
                break;
            case TransactionRecordSerializer.Section:
                TransactionRecordSerializer.Read(slice, _roles);
                break;
            case ReplyCacheSerializer.Section:
                ReplyCacheSerializer.Read(slice, _results);
                break;
            case ReplicaStateReader.MembershipSection when slice.StartsWith(ReplicaStateReader.FormerAcls):
                var reader = new CompactReader(slice[ReplicaStateReader.FormerAcls.Length..]);
                (_acls ??= new AclHistory(Zxid.Zero)).Read(reader.Bytes("former ACLs"));
                reader.ExpectEnd("a slice of former ACLs");
                break;
            case ReplicaStateReader.MembershipSection when slice.StartsWith(ReplicaStateReader.EpochEnds):
                WriteEpochEnds(slice[ReplicaStateReader.EpochEnds.Length..]);
                break;
            case ReplicaStateReader.MembershipSection:
                WriteMembership(slice[1..]);
                break;
            case ReplicaStateReader.StandbySection:
                _standby = ReplicaStateReader.ReadStandby(slice);
                break;
            default:
                throw new FormatException($"a slice of a state begins with the unknown byte {slice[0]}");
        }
    }

    public Action? BeginWrite(ReadOnlySpan<byte> slice)
    {
        if (slice is [TreeStateReader.Section, ..])
        {
            return _tree.BeginWrite(slice);
        }

        Write(slice);
        return null;
    }

    public void Complete(Zxid zxid) =>
        target.Replace(_tree.Complete(zxid), _sessions, _results, _roles, _settled, _latest, _standby, _acls, _ends);

    private void WriteEpochEnds(ReadOnlySpan<byte> slice)
    {
        var outer = new CompactReader(slice);
        var reader = new CompactReader(outer.Bytes("ends of epochs"));
        outer.ExpectEnd("a slice of ends of epochs");
        _ends = new EpochEnd[reader.Count(smallest: 9, ReplicaState.MaxEpochEnds, "ends of epochs")];
        for (var i = 0; i < _ends.Length; i++)
        {
            _ends[i] = new(new Zxid(reader.Fixed64("last zxid")), new Epoch((int)reader.Unsigned32("next epoch")));
        }
    }

    private void WriteMembership(ReadOnlySpan<byte> slice)
    {
        var reader = new CompactReader(slice);
        _settled = ReadMembership(ref reader);
        _latest = ReadMembership(ref reader);
        reader.ExpectEnd("a slice of reconfigurations");
    }

    private static Membership? ReadMembership(ref CompactReader reader)
    {
        var quorum = reader.Bytes("quorum rules");
        var text = reader.Bytes("server list");
        return quorum.IsEmpty ? null : new Membership(QuorumConfigurationCodec.Decode(quorum, out _), text.ToArray());
    }

    private void WriteSessions(ReadOnlySpan<byte> slice)
    {
        var reader = new CompactReader(slice);
        var count = reader.Count(smallest: 9, int.MaxValue, "sessions");
        for (var i = 0; i < count; i++)
        {
            var id = reader.Fixed64("session id");
            var timeout = reader.Unsigned32("session timeout");
            if (timeout > int.MaxValue)
            {
                throw new FormatException($"session timeout {timeout} exceeds {int.MaxValue} ms");
            }

            if (_sessions.Contains(id))
            {
                _sessions.MarkImported(id);
            }

            _sessions.Set(id, (int)timeout);
        }

        reader.ExpectEnd("a slice of sessions");
    }
}
