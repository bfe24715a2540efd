using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Tests.Checking;

/// <summary>Tests that a committed sequence is rejected if no correct leader can have created it.</summary>
public sealed class CommitOrderCheckerTests
{
    private const long session = 7;

    private readonly EventLoop _loop = new();
    private readonly TreeModel _model = new();
    private readonly RequestRegistry _requests = new();
    private readonly CommitOrderChecker _judge;
    private int _counter;

    public CommitOrderCheckerTests()
    {
        _judge = new CommitOrderChecker(_loop, _model, _requests, new TransactionRecordChecker(), new TreeTransactionChecker());
        _judge.Established(new Epoch(1));
        Commit(OpCode.CreateSession, 0, w => w.CreateSession(timeout: 1_000));
    }

    [Fact]
    public void Valid_transaction_sequence_is_accepted()
    {
        var create = Ask(1, OpCode.Create, "/a", value: 1, flags: 1);
        Commit(OpCode.Create, 1, w => Create(w, "/a", 1, NodeKind.Ephemeral, session, 1));
        Ask(2, OpCode.CloseSession, "");
        Commit(OpCode.CloseSession, 2, w => Close(w, "/a"));
        Assert.Equal("/a", _judge.ResultOf(create)!.Parts[0].Path);
        Assert.Null(_model.Find("/a"));
        Assert.NotNull(_model.Sessions[session].Closed);
        Assert.Equal(0, _judge.Expired);
    }

    [Fact]
    public void Write_without_a_client_request_is_detected() =>
        Violates("integrity", () => Commit(OpCode.Create, 1, w => Create(w, "/a", 1, NodeKind.Persistent, 0, 1)));

    [Fact]
    public void Request_executed_twice_is_detected()
    {
        Ask(1, OpCode.SetData, "/a", value: 1);
        CommitError(1, ErrorCode.NoNode);
        Violates("integrity", () => CommitError(1, ErrorCode.NoNode));
    }

    [Fact]
    public void Reordered_requests_of_one_session_are_detected()
    {
        Ask(1, OpCode.SetData, "/a", value: 1);
        Ask(2, OpCode.SetData, "/b", value: 2);
        CommitError(2, ErrorCode.NoNode);
        Violates("session order", () => CommitError(1, ErrorCode.NoNode));
    }

    [Fact]
    public void Transaction_prepared_against_wrong_state_is_detected()
    {
        Ask(1, OpCode.SetData, "/a", value: 1);
        Violates("the leader prepares the effect that the state requires", () => Commit(OpCode.SetData, 1, w => w.SetData(OpCode.SetData, "/a"u8, Frames.Data(1), false, 1)));
    }

    [Fact]
    public void Reused_sequential_node_number_is_detected()
    {
        foreach (var xid in new[] { 1, 2 })
        {
            Ask(xid, OpCode.Create, "/n", value: xid, flags: 2);
        }

        Commit(OpCode.Create, 1, w => Create(w, "/n0000000000", 1, NodeKind.Persistent, 0, 1));
        Violates("the leader prepares the effect that the state requires", () => Commit(OpCode.Create, 2, w => Create(w, "/n0000000000", 2, NodeKind.Persistent, 0, 1)));
    }

    [Fact]
    public void Ephemeral_node_that_survives_its_session_is_detected()
    {
        Ask(1, OpCode.Create, "/a", value: 1, flags: 1);
        Commit(OpCode.Create, 1, w => Create(w, "/a", 1, NodeKind.Ephemeral, session, 1));
        Ask(2, OpCode.CloseSession, "");
        Violates("ephemerals go with their session", () => Commit(OpCode.CloseSession, 2, w => Close(w)));
    }

    [Fact]
    public void Write_after_end_of_its_session_is_detected()
    {
        Ask(1, OpCode.CloseSession, "");
        Ask(2, OpCode.SetData, "/a", value: 1);
        Commit(OpCode.CloseSession, 1, w => Close(w));
        Violates("no write after the session's end", () => CommitError(2, ErrorCode.NoNode));
    }

    [Fact]
    public void Session_created_twice_is_detected() =>
        Violates("session created once", () => Commit(OpCode.CreateSession, 0, w => w.CreateSession(timeout: 1_000)));

    [Fact]
    public void Session_expired_before_its_timeout_is_detected()
    {
        var end = Txn(OpCode.CloseSession, 0, w => Close(w));
        _loop.After(900 * EventLoop.Millisecond, () => Violates("sessions expire only after their timeout", () => _judge.Proposed(new ServerId(1), end)));
        _loop.After(1_100 * EventLoop.Millisecond, () => _judge.Proposed(new ServerId(1), end));
        Assert.True(_loop.RunNext(2 * EventLoop.Second));
        Assert.False(_judge.IsClosing(session));
        Assert.True(_loop.RunNext(2 * EventLoop.Second));
        Assert.True(_judge.IsClosing(session));
    }

    [Fact]
    public void SessionExpired_error_for_live_session_is_detected()
    {
        Ask(1, OpCode.SetData, "/a", value: 1);
        Violates("sessions expire only after their timeout", () => CommitError(1, ErrorCode.SessionExpired));
    }

    private static void Create(TxnWriter writer, string path, long value, NodeKind kind, long lifetime, int parentCreates) =>
        writer.Create(OpCode.Create, System.Text.Encoding.UTF8.GetBytes(path), Frames.Data(value), false, AclList.Open, kind, lifetime, parentCreates);

    private static void Close(TxnWriter writer, params string[] paths)
    {
        writer.CloseSession(paths.Length);
        foreach (var path in paths)
        {
            writer.EphemeralPath(System.Text.Encoding.UTF8.GetBytes(path));
        }
    }

    private static void Violates(string property, Action action) =>
        Assert.Equal(property, Assert.Throws<PropertyViolatedException>(action).Property);

    private ClientRequest Ask(int xid, OpCode type, string path, long value = 0, int flags = 0)
    {
        var request = new ClientRequest { Type = type, Path = path, Value = value, Flags = flags, Session = session, Xid = xid };
        _requests.Add(request);
        return request;
    }

    private void CommitError(int xid, ErrorCode error) => Commit(OpCode.Error, xid, w => w.Error(error));

    private void Commit(OpCode type, int xid, Action<TxnWriter> write) => _judge.Committed(Txn(type, xid, write));

    private Txn Txn(OpCode type, int xid, Action<TxnWriter> write)
    {
        var buffer = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(buffer);
        writer.Begin(new TxnHeader(session, xid, 0, type));
        write(writer);
        writer.End();
        return new Txn(Zxid.Of(new Epoch(1), (uint)++_counter), TxnKind.Application, buffer.WrittenMemory);
    }
}
