using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests when the event of a release names the next holder of the lock.</summary>
public class FirstContenderTests
{
    private const string Holder = "/l/_c_h-lock-0000000005";
    private const string Waiter = "/l/_c_w-lock-0000000006";
    private const int Ephemeral = (int)CreateMode.Ephemeral;

    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _other;

    public FirstContenderTests()
    {
        _other = new TestClient(_ensemble[2]).Connect();
        _other.Create("/l");
        _other.Create(Holder, flags: Ephemeral);
    }

    [Theory]
    [InlineData("_c_x-lock-0000000007", Ephemeral, false, true)]
    [InlineData("_c_x-lock-0000000004", Ephemeral, true, false)] // The predecessor has only given up.
    [InlineData("_c_x-lock-0000000005", 0, false, false)] // A barrier.
    [InlineData("_c_x-__READ__0000000005", Ephemeral, false, false)] // A writer has become a reader.
    [InlineData("_c_x-lock-0000000006", Ephemeral, false, false)]
    [InlineData("_c_x-lock--2147483648", Ephemeral, true, false)]
    [InlineData("x__lock__0000000004", Ephemeral, true, false)]
    public void Waiter_is_named_only_if_it_is_certainly_first(string third, int flags, bool isOlder, bool isNamed)
    {
        _ = isOlder ? _other.Create("/l/" + third, flags: flags) : null;
        var (waiter, czxid) = Wait();
        _ = isOlder ? null : _other.Create("/l/" + third, flags: flags);

        _other.Ask(OpCode.Delete, Frames.PathVersion(Holder));

        Assert.Equal(isNamed ? czxid : null, NamedTo(waiter));
    }

    [Fact]
    public void Multi_names_no_waiter_because_it_may_delete_that_one_too()
    {
        var (waiter, _) = Wait();
        _other.Ask(
            OpCode.Multi,
            Frames.Multi((OpCode.Delete, Frames.PathVersion(Holder)), (OpCode.Delete, Frames.PathVersion(Waiter))));
        Assert.Null(NamedTo(waiter));
    }

    [Fact]
    public void Client_of_ZooKeeper_gets_a_plain_event()
    {
        var (waiter, _) = Wait(keptResults: 0);
        _other.Ask(OpCode.Delete, Frames.PathVersion(Holder));
        Assert.Null(NamedTo(waiter));
    }

    private (TestClient Client, long Czxid) Wait(int keptResults = 8)
    {
        var client = new TestClient(_ensemble[1], keptResults: keptResults).Connect();
        var czxid = client.Write(1, OpCode.Create, Frames.Create(Waiter, string.Empty, Ephemeral))!.Zxid;
        client.TakeReceived();
        client.Get(Holder, watch: true);
        return (client, czxid);
    }

    private static long? NamedTo(TestClient client)
    {
        var reader = new JuteReader(Assert.Single(client.Received, r => r.IsEvent).Body);
        WatcherEvent.Read(ref reader);
        return reader.Remaining == 0 ? null : (Ordinal: reader.ReadInt(), Czxid: reader.ReadLong()).Czxid;
    }
}
