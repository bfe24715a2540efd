using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests which server lists are in force if the log, a snapshot and a peer name different ones.</summary>
public sealed class ActiveConfigurationsTests
{
    private static readonly QuorumConfiguration Earlier = new(Z(1, 2), ZabNetwork.Majority(4).Members);

    [Fact]
    public void Snapshot_does_not_replace_a_later_committed_list()
    {
        var later = new QuorumConfiguration(Z(1, 5), ZabNetwork.Majority(5).Members);
        var lists = new ActiveConfigurations(later);

        lists.Replace(Earlier, Earlier);

        Assert.Equal((later, false), (lists.Committed, lists.IsAnyPending));
    }

    [Fact]
    public void List_of_the_state_is_not_committed_after_a_later_one_of_the_log()
    {
        var lists = new ActiveConfigurations(ZabNetwork.Majority(3));
        lists.OnAppended(TxnText.Reconfiguration(1, 5, ZabNetwork.Majority(5)), Z(1, 4));

        lists.Recover(Earlier);
        lists.Commit(Z(1, 5));

        Assert.Equal((Z(1, 5), false), (lists.Committed.Version, lists.IsAnyPending));
    }

    [Theory]
    [InlineData(2, "Leading/Discovery")]
    [InlineData(3, "Looking/Election")]
    public void Elected_server_commits_a_reported_list_and_steps_down_if_it_is_removed(int server, string state)
    {
        var change = TxnText.Reconfiguration(1, 2, ZabNetwork.Majority(2));
        var elected = new ZabProbe(server, 3).Seed(1, T(1, 1), change).Start().Elect(server);
        Assert.Equal("Leading/Discovery", elected.State);

        elected.Step(new ZabInput.ConfigurationCommitted(change.Zxid));

        Assert.Equal((state, change.Zxid), (elected.State, elected.Peer.Configuration.Version));
    }
}
