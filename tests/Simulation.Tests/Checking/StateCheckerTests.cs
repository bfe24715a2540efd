using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Tests.Checking;

public sealed class StateCheckerTests
{
    private static readonly Zxid _one = new(1);

    [Fact]
    public void Servers_with_equal_state_pass()
    {
        var checker = new StateChecker(null, new TransactionRecordChecker(), new TreeTransactionChecker());
        checker.Check(new ServerId(1), _one, [Node("/a", 1), StateFact.OfSession(5, 1_000)]);
        checker.Check(new ServerId(2), _one, [StateFact.OfSession(5, 1_000), Node("/a", 1)]);
        Assert.Equal(2, checker.Compared);
    }

    [Fact]
    public void Different_node_value_on_one_server_is_detected() => Differ([Node("/a", 1)], [Node("/a", 2)]);

    [Fact]
    public void Different_node_stat_on_one_server_is_detected() => Differ([Node("/a", 1)], [Node("/a", 1, version: 1)]);

    [Fact]
    public void Missing_node_on_one_server_is_detected() => Differ([Node("/a", 1), Node("/b", 1)], [Node("/a", 1)]);

    [Fact]
    public void Missing_session_on_one_server_is_detected() => Differ([StateFact.OfSession(5, 1_000)], []);

    [Fact]
    public void States_at_different_zxids_may_differ()
    {
        var checker = new StateChecker(null, new TransactionRecordChecker(), new TreeTransactionChecker());
        checker.Check(new ServerId(1), _one, [Node("/a", 1)]);
        checker.Check(new ServerId(2), new Zxid(2), [Node("/a", 2)]);
        Assert.Equal(2, checker.Compared);
    }

    [Fact]
    public void Ephemeral_node_without_session_is_detected()
    {
        var checker = new StateChecker(null, new TransactionRecordChecker(), new TreeTransactionChecker());
        checker.Check(new ServerId(1), _one, [Node("/e", 1, owner: 5), StateFact.OfSession(5, 1_000)]);
        Violates("ephemerals go with their session", () => checker.Check(new ServerId(1), _one, [Node("/e", 1, owner: 5), StateFact.OfSession(6, 1_000)]));
    }

    [Fact]
    public void State_that_differs_from_model_is_detected()
    {
        var model = new TreeModel();
        model.OpenSession(_one, 5, 1_000);
        new StateChecker(model, new TransactionRecordChecker(), new TreeTransactionChecker()).Check(new ServerId(1), _one, [StateFact.OfSession(5, 1_000)]);
        Violates("equal states", () => new StateChecker(model, new TransactionRecordChecker(), new TreeTransactionChecker()).Check(new ServerId(1), _one, [StateFact.OfSession(5, 2_000)]));
        Violates("equal states", () => new StateChecker(model, new TransactionRecordChecker(), new TreeTransactionChecker()).Check(new ServerId(1), _one, []));
        Violates("equal states", () => new StateChecker(model, new TransactionRecordChecker(), new TreeTransactionChecker()).Check(new ServerId(1), _one, [StateFact.OfSession(5, 1_000), Node("/a", 1)]));
    }

    private static void Differ(StateFact[] one, StateFact[] other)
    {
        var checker = new StateChecker(null, new TransactionRecordChecker(), new TreeTransactionChecker());
        checker.Check(new ServerId(1), _one, one);
        Violates("equal states", () => checker.Check(new ServerId(2), _one, other));
    }

    private static StateFact Node(string path, long value, int version = 0, long owner = 0) =>
        new(path, new NodeStat(1, 1, 0, 0, version, 0, 0, owner, 8, 0, 1), value);

    private static void Violates(string property, Action action) =>
        Assert.Equal(property, Assert.Throws<PropertyViolatedException>(action).Property);
}
