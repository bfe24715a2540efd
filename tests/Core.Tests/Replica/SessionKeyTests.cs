using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the passwords of sessions in an ensemble whose secret anyone can guess.</summary>
public sealed class SessionKeyTests
{
    private const string Node = "/zookeeper/config/sessions";

    private readonly TestEnsemble _ensemble = new(3, new() { NewSessionKey = new byte[SessionKey.Length] });

    [Fact]
    public void Password_from_the_secret_does_not_take_over_a_session()
    {
        var owner = new TestClient(_ensemble[1]).Connect();
        owner.Create("/lock", flags: 1);

        Assert.All(_ensemble.Servers, server => Assert.Equal(0, Resume(server, owner, Guess(owner))));
        Assert.Equal((null, ErrorCode.Ok), (owner.CloseReason, owner.Exists("/lock").Error));
    }

    [Fact]
    public void Sessions_continue_at_all_servers_after_a_restart_with_other_random_bytes()
    {
        var owner = new TestClient(_ensemble[1]).Connect();
        _ensemble[1].SaveSnapshot();
        foreach (var server in _ensemble.Servers)
        {
            _ensemble.Kill(server);
            server.Options = _ensemble.Options with { NewSessionKey = Enumerable.Repeat((byte)7, 32).ToArray() };
        }

        _ensemble.Servers.ForEach(s => s.Restart());
        _ensemble.Elect(2);
        new TestClient(_ensemble[2]).Connect();

        Assert.All(_ensemble.Servers, server => Assert.Equal(owner.SessionId, Resume(server, owner, owner.Password)));
    }

    [Fact]
    public void Sessions_from_before_the_last_upgraded_server_keep_their_passwords()
    {
        Announce(PeerFeature.All & ~PeerFeature.SessionKeys);
        var older = _ensemble.Servers.ConvertAll(server => new TestClient(server).Connect());
        Announce(PeerFeature.All);
        var newer = _ensemble.Servers.ConvertAll(server => new TestClient(server).Connect());

        Assert.All(older, client => Assert.Equal(Guess(client), client.Password));
        Assert.All(newer, client => Assert.Equal(0, Resume(_ensemble[2], client, Guess(client))));
        Assert.All(older.Concat(newer), c => Assert.Equal(c.SessionId, Resume(_ensemble[2], c, c.Password)));

        void Announce(PeerFeature features) =>
            _ensemble.Leader.Step(new ReplicaInput.PeersChanged(new(new PeerFeatures.Peer(new(1), features))));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Server_of_an_unknown_version_delays_the_key_unless_the_tree_is_new(bool isNew)
    {
        if (!isNew)
        {
            _ensemble.Leader.Step(new ReplicaInput.PeersChanged(new(new PeerFeatures.Peer(new(1), PeerFeature.None))));
            new TestClient(_ensemble.Leader).Connect();
            _ensemble.Servers.ForEach(_ensemble.Kill);
            _ensemble.Servers.ForEach(s => s.Restart());
            _ensemble.Elect(2);
        }

        _ensemble.Leader.Step(new ReplicaInput.PeersChanged(new(new PeerFeatures.Peer(new(1), null, IsUp: false))));
        var client = new TestClient(_ensemble.Leader).Connect();

        Assert.Equal(isNew, !Guess(client).SequenceEqual(client.Password));
    }

    [Fact]
    public void Clients_that_connect_at_once_all_get_the_key()
    {
        var clients = _ensemble.Servers.Concat(_ensemble.Servers).Select(server => new TestClient(server)).ToList();
        clients.ForEach(client => client.BeginConnect());
        _ensemble.Run();

        Assert.All(clients, client => Assert.NotEqual(Guess(client), client.Password));
        Assert.All(clients, client => Assert.Equal(client.SessionId, Resume(_ensemble[1], client, client.Password)));
    }

    [Fact]
    public void Clients_neither_see_nor_change_the_key()
    {
        var client = new TestClient(_ensemble[1]).Connect();
        var plain = new TestClient(new TestEnsemble(1).Leader).Connect();
        (OpCode Type, byte[] Body)[] reads =
            [(OpCode.GetAllChildrenNumber, Frames.Path("/")), (OpCode.ListRecursive, Frames.PathLimit("/", 100))];

        Assert.Empty(client.Children("/zookeeper/config"));
        Assert.Equal(0, client.Exists("/zookeeper/config").Stat.NumChildren);
        Assert.All(reads, r => Assert.Equal(plain.Ask(r.Type, r.Body).Body, client.Ask(r.Type, r.Body).Body));
        Assert.Equal(
            [ErrorCode.NoAuth, ErrorCode.NoAuth, ErrorCode.NoAuth, ErrorCode.BadArguments],
            [
                client.Get(Node).Error,
                client.Error(OpCode.SetData, Frames.SetData(Node, "mine")),
                client.Error(OpCode.SetAcl, Frames.SetAcl(Node, AclList.Open)),
                client.Error(OpCode.Delete, Frames.PathVersion(Node)),
            ]);
    }

    [Fact]
    public void Tree_without_sessions_has_no_transaction() => Assert.Equal(Zxid.Zero, _ensemble.Leader.Peer.LastLogged);

    private static long Resume(TestServer server, TestClient owner, byte[] password) =>
        new TestClient(server).Connect(session: owner.SessionId, password: password).SessionId;

    private byte[] Guess(TestClient owner)
    {
        var password = new byte[SessionPassword.Length];
        SessionPassword.Derive(_ensemble.Options.Secret.Span, owner.SessionId, password);
        return password;
    }
}
