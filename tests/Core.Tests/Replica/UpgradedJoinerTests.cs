using System.Buffers;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Reconfiguration;
using GrainKeeper.Core.Tests.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the disk of server 3, which has received an original history with 0.3.0, without its id.</summary>
public sealed class UpgradedJoinerTests
{
    private static readonly HistoryId Original = TestOptions.Shipped.NewHistoryId;

    private readonly TestEnsemble _ensemble = new(3, elect: false);

    private TestServer Joiner => _ensemble[3];

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Server_joins_or_leads_after_its_upgrade(int leader)
    {
        Assert.True(_ensemble.TryElect(1, 2, 3));
        new TestClient(_ensemble[1]).Connect().Create("/kept");
        StoreNote(witness: -1);

        StartWithoutIdentity(leader);

        Assert.Equal(ErrorCode.Ok, new TestClient(Joiner).Connect().Exists("/kept").Error);
        Assert.All(_ensemble.Servers, s => Assert.Equal((Original, true), (s.Peer.HistoryId, s.Core.Status.Serving)));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Server_of_a_standby_joins_after_its_upgrade_even_if_it_is_elected_first(int elected)
    {
        Assert.True(_ensemble.TryElect(1, 2, 3));
        _ensemble[1].Command(new StandbyCommand.SetRecord(_ensemble[1].CreateRecord() with { IsSecond = true }));

        StartWithoutIdentity(elected);
        _ensemble.TryElect(1, 2, 3);

        Assert.DoesNotContain(Joiner.Roles, change => change.IsExcluded);
        Assert.Equal((Original, ZabPhase.Broadcast), (Joiner.Peer.HistoryId, Joiner.Peer.Phase));
    }

    [Fact]
    public void Data_that_another_ensemble_of_that_version_has_written_stays_excluded()
    {
        Assert.True(_ensemble.TryElect(1, 2, 3));
        StoreNote(witness: -1);
        Assert.True(_ensemble.TryElect(1, 2));
        _ensemble.Kill(Joiner);
        Joiner.Empty(EmptyReason.Unknown);
        var configuration = Joiner.Committed;
        Joiner.Committed = new QuorumConfiguration(Zxid.Zero, [new Member(Joiner.Id, MemberRole.Participant)]);
        Joiner.Restart();
        Assert.True(_ensemble.TryElect(3));
        new TestClient(Joiner).Connect().Create("/foreign");
        var last = Joiner.Peer.LastLogged;
        Joiner.Committed = configuration;

        _ensemble.Kill(Joiner);
        Joiner.Image.HistoryId = HistoryId.None;
        Joiner.Restart();
        Joiner.Run(new ReplicaInput.Zab(new ZabInput.Elected(_ensemble[1].Id)));

        Assert.Equal((true, last), (Joiner.Roles[^1].IsExcluded, Joiner.Peer.LastLogged));
    }

    [Fact]
    public void Witness_joins_after_its_upgrade()
    {
        var members = _ensemble.Configuration.Members.Take(2).Append(new Member(Joiner.Id, MemberRole.Witness));
        Joiner.Options = _ensemble.Options with { Zab = _ensemble.Options.Zab with { IsWitness = true } };
        foreach (var server in _ensemble.Servers)
        {
            server.Committed = new QuorumConfiguration(Zxid.Zero, members);
            server.Restart();
        }

        Assert.True(_ensemble.TryElect(1, 2, 3));
        new TestClient(_ensemble[1]).Connect().Create("/kept");
        StoreNote(witness: 3);
        Assert.True(_ensemble.TryElect(1, 2));

        StartWithoutIdentity(leader: 1);

        Assert.Equal((Original, ZabPhase.Broadcast), (Joiner.Peer.HistoryId, Joiner.Peer.Phase));
    }

    /// <summary>Restarts all servers with the transaction that a leader has logged for a learner of 0.3.0.</summary>
    private void StoreNote(int witness)
    {
        var (output, peer) = (new ArrayBufferWriter<byte>(), _ensemble[1].Peer);
        var zxid = Zxid.Of(peer.CurrentEpoch, peer.LastLogged.Counter + 1);
        var data = Encoding.ASCII.GetBytes(FormattableString.Invariant($"0 0 0 0 origin={Original},0,{witness}"));
        var writer = new TxnWriter(output);
        writer.Begin(new TxnHeader(0, 0, 0, OpCode.Create));
        writer.Create(
            OpCode.Create, "/zookeeper/config/lineage"u8, data, false, AclList.ReadOnly, NodeKind.Persistent, 0, 1);
        writer.End();
        _ensemble.Servers.ForEach(_ensemble.Kill);
        foreach (var server in _ensemble.Servers)
        {
            server.Image.Append(new Txn(zxid, TxnKind.Application, output.WrittenMemory));
            server.Restart();
        }
    }

    private void StartWithoutIdentity(int leader)
    {
        _ensemble.Kill(Joiner);
        Joiner.Image.HistoryId = HistoryId.None;
        Joiner.Restart();
        _ = leader == 3 ? _ensemble.TryElect(3, 1, 2) : _ensemble.TryElect(1, 2, 3);
    }
}
