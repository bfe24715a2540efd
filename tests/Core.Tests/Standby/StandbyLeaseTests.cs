using GrainKeeper.Common;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Tests.Standby;

public class StandbyLeaseTests
{
    [Fact]
    public void Grant_counts_from_its_request_even_if_it_arrives_after_the_next_renewal()
    {
        var calls = new RemoteCalls(0);
        var lease = new StandbyLease(calls);
        var effects = new List<Effect>();
        foreach (var now in new[] { 0, 500, 1_000 })
        {
            lease.Renew(StandbyRecordTests.Record with { IsSecond = false, Lease = 2_000 }, now, _ => true, _ => { });
        }

        calls.Flush(effects);

        Assert.Equal([2_000, 3_000, 3_000], new[] { Grant(0), Grant(2), Grant(1) });

        long Grant(int renewal)
        {
            calls.OnAnswered(((ReplicaEffect.AskRemote)effects[renewal]).Ticket, new StandbyAnswer.Permitted().Encode());
            return lease.End;
        }
    }
}
