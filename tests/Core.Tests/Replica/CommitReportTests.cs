using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>The servers pass the report of a branch to its caller, without a transaction.</summary>
public sealed class CommitReportTests
{
    private const string Root = "/grainkeeper/transactions";
    private const string Record = $"{Root}/branch";
    private readonly TestEnsemble _ensemble = new(3);

    public CommitReportTests()
    {
        var setup = new TestClient(_ensemble.Leader).Connect();
        Array.ForEach(["/grainkeeper", Root, Record], path => setup.Create(path));
    }

    [Fact]
    public void Report_reaches_only_its_session_between_any_two_servers_and_is_not_logged()
    {
        var clients = _ensemble.Servers.Concat(_ensemble.Servers).Select(server => Subscribe(server)).ToList();
        var logged = _ensemble.Leader.Core.Status.LastLogged;

        foreach (var (branch, caller) in clients[..3].SelectMany(first => clients[3..].Select(other => (first, other))))
        {
            Assert.Equal(ErrorCode.Ok, Report(branch, caller));
            Assert.Equal(clients.Select(each => each == caller ? 1 : 0), clients.Select(TakeReports));
        }

        Assert.Equal(logged, _ensemble.Leader.Core.Status.LastLogged);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Session_receives_only_reports_to_which_it_has_subscribed(bool isLocal)
    {
        var caller = Subscribe(_ensemble.Follower, $"/other{Root}");

        var error = Report(Subscribe(isLocal ? _ensemble.Follower : _ensemble.Leader), caller);

        Assert.Equal((isLocal ? ErrorCode.NoWatcher : ErrorCode.Ok, 0), (error, TakeReports(caller)));
    }

    [Fact]
    public void Report_needs_a_record_that_its_sender_may_write()
    {
        var (branch, caller) = (Subscribe(_ensemble.Leader), Subscribe(_ensemble.Leader));
        Assert.Equal(ErrorCode.Ok, branch.Error(OpCode.SetAcl, Frames.SetAcl(Record, AclList.ReadOnly)));

        Assert.Equal(
            [ErrorCode.NoAuth, ErrorCode.NoNode, ErrorCode.NoNode, ErrorCode.NoNode, ErrorCode.NoNode],
            ((string[])[Record, $"{Root}/missing", Root, "/", ""]).Select(path => Report(branch, caller, path)));
        Assert.Equal(0, TakeReports(caller));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Older_server_receives_no_report(bool isKnownToSender)
    {
        var (leader, first) = (_ensemble.Leader, _ensemble.Follower);
        var older = _ensemble.Servers.Single(server => server != leader && server != first);
        var (branch, caller) = (Subscribe(first), Subscribe(older));
        var peers = new PeerFeatures(new PeerFeatures.Peer(older.Id, PeerFeature.All & ~PeerFeature.CommitReports));
        (isKnownToSender ? first : leader).Step(new ReplicaInput.PeersChanged(peers));

        var error = Report(branch, caller);

        Assert.Equal((isKnownToSender ? ErrorCode.NoWatcher : ErrorCode.Ok, 0), (error, TakeReports(caller)));
    }

    [Fact]
    public void Report_with_a_long_path_is_not_passed_on()
    {
        var (branch, path) = (Subscribe(_ensemble.Follower), $"{Root}/{new string('a', 512)}");
        branch.Create(path);

        Assert.Equal(ErrorCode.NoNode, Report(branch, Subscribe(_ensemble.Leader), path));
    }

    [Fact]
    public void Report_for_an_ended_session_is_dropped()
    {
        var (branch, caller) = (Subscribe(_ensemble.Follower), Subscribe(_ensemble.Leader));
        caller.Ask(OpCode.CloseSession, []);

        Assert.Equal((ErrorCode.Ok, 0), (Report(branch, caller), TakeReports(caller)));
        Assert.Equal(ErrorCode.Ok, branch.Exists(Record).Error);
    }

    [Fact]
    public void Truncated_report_closes_only_its_connection_or_channel()
    {
        var (branch, follower) = (Subscribe(_ensemble.Leader), _ensemble.Follower);

        branch.Send(OpCode.Sync, new CommitReport(7, "/a"u8.ToArray()).ToSync()[..^1].ToArray());
        _ensemble.Forge(follower, _ensemble.Leader, [(byte)ForwardingMessageKind.CommitReport, 0]);

        Assert.StartsWith("malformed request", branch.CloseReason, StringComparison.Ordinal);
        Assert.Equal(ErrorCode.Ok, Subscribe(_ensemble.Leader).Exists(Record).Error);
    }

    private static TestClient Subscribe(TestServer server, string root = Root)
    {
        var client = new TestClient(server).Connect();
        client.Exists($"{root}/{CommitReport.Subscription}", watch: true);
        return client;
    }

    private static ErrorCode Report(TestClient branch, TestClient caller, string record = Record) => branch.Error(
        OpCode.Sync, new CommitReport(caller.SessionId, Encoding.UTF8.GetBytes(record)).ToSync().ToArray());

    private static int TakeReports(TestClient client) =>
        client.TakeReceived().Count(each => each == $"{CommitReport.EventType} {Record}");
}
