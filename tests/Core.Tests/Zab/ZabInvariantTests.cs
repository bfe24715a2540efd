using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests that a peer stops if its disk or its application contradicts its history.</summary>
public sealed class ZabInvariantTests
{
    private readonly ZabProbe _server = new ZabProbe(1, 3).Seed(2, T(1, 1));

    [Fact]
    public void Peer_does_not_start_with_a_current_epoch_above_the_accepted_one()
    {
        _server.Disk.Image.AcceptedEpoch = new Epoch(1);

        var error = Assert.Throws<InvariantViolationException>(() => _server.Start());

        Assert.Contains("an epoch file is older than the other", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Peer_stops_if_its_application_is_ahead_of_the_log()
    {
        _server.Start().Application.Deliver(T(1, 2), default, []);

        var error = Assert.Throws<InvariantViolationException>(() => _server.Wait(1));

        Assert.Contains("is applied, but the log ends", error.Message, StringComparison.Ordinal);
    }
}
