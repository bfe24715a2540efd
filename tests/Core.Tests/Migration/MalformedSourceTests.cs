using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>Malformed bytes from a ZooKeeper leader end the connection, never the server.</summary>
public sealed class MalformedSourceTests
{
    private const int FirstPacket = 24;
    private static readonly ServerId Self = new(1);

    [Fact]
    [Trait("Tier", "Full")]
    public void Damaged_packets_are_reported_and_close_the_connection()
    {
        var stream = ValidStream();
        var ended = 0;
        for (var seed = 0; seed < 3_000; seed++)
        {
            var random = new Random(seed);
            var damaged = stream.ToArray();
            for (var i = random.Next(1, 4); i > 0; i--)
            {
                damaged[random.Next(damaged.Length)] = (byte)random.Next(256);
            }

            ended += Run(damaged, random) ? 1 : 0;
        }

        Assert.InRange(ended, 300, 3_000);
    }

    [Fact]
    public void Valid_packets_are_accepted_in_parts_of_any_length()
    {
        for (var seed = 0; seed < 100; seed++)
        {
            Assert.False(Run(ValidStream(), new Random(seed)));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Random_bytes_are_never_a_transaction_or_throw_another_exception()
    {
        var random = new Random(1);
        for (var i = 0; i < 20_000; i++)
        {
            var bytes = new byte[random.Next(120)];
            random.NextBytes(bytes);
            if (bytes.Length > 32)
            {
                // Sets a known transaction type, so that the translator also parses the bytes after the header.
                (bytes[28], bytes[29], bytes[30], bytes[31]) = (0, 0, 0, (byte)random.Next(1, 22));
            }

            try
            {
                new TxnTranslator(1_000_000).Translate(bytes);
            }
            catch (Exception e) when (e is JuteFormatException or NotTransferableException)
            {
                // Expected.
            }
        }
    }

    /// <summary>Passes the stream to a proxy whose replica answers as expected.</summary>
    /// <returns>Whether the proxy has closed the connection.</returns>
    private static bool Run(byte[] stream, Random random)
    {
        var proxy = new ZooKeeperLeaderProxy(new LeaderProxyOptions { Self = Self, SourceId = 200, NewServers = new HashSet<int> { 200 } });
        var effects = new List<Effect>();
        var sequence = 0L;
        Step(new LeaderProxyInput.ReplicaLooking());
        Step(new LeaderProxyInput.Connected());
        for (var start = 0; start < stream.Length;)
        {
            // The leader sends nothing after its epoch until the learner has answered.
            var length = Math.Min(start < FirstPacket ? FirstPacket - start : stream.Length - start, random.Next(1, 200));
            Step(new LeaderProxyInput.Received(stream.AsMemory(start, length)));
            start += length;
        }

        return effects.Exists(e => e is LeaderProxyEffect.Disconnect);

        void Step(LeaderProxyInput input)
        {
            var from = effects.Count;
            proxy.Step(input, new Now(1_000, 1_000), effects);
            for (var i = from; i < effects.Count; i++)
            {
                if (effects[i] is LeaderProxyEffect.Elect)
                {
                    Answer(new ZabMessage.FollowerInfo(Epoch.None, false, default));
                }
                else if (effects[i] is ZabEffect.Send { Envelope.Message: ZabMessage.LeaderInfo leader })
                {
                    Answer(new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true, leader.NewEpoch));
                }
            }
        }

        void Answer(ZabMessage message) => proxy.Step(new LeaderProxyInput.ReplicaMessage(new ZabEnvelope(1, sequence++, message)), new Now(1_000, 1_000), effects);
    }

    private static byte[] ValidStream()
    {
        var epoch = 5L << 32;
        byte[] state = new IndependentJuteWriter().Int(1).Long(0x77).Int(4_000)
            .Int(1).Long(1).OpenAcl()
            .Text("").Bytes([]).Long(-1).Raw(new byte[60])
            .Text("/zookeeper").Bytes([]).Long(-1).Raw(new byte[60])
            .Text("/zookeeper/config").Bytes([1]).Long(1).Raw(new byte[60])
            .Text("/a").Bytes([1, 2]).Long(1).Raw(new byte[60])
            .Text("/").Text("BenWasHere").ToArray();
        return
        [
            .. Packet(17, epoch, [0, 1, 0, 0]),
            .. Packet(15, epoch + 3, []),
            .. state,
            .. Packet(8, epoch + 4, Header(epoch + 4, 5).Text("/a").Bytes([3]).Int(1).Int(2).Long(99).ToArray()),
            .. Packet(8, epoch + 5, Header(epoch + 5, 14).Int(2).Int(13).Bytes(new IndependentJuteWriter().Text("/a").Int(2).ToArray()).Int(2).Bytes(new IndependentJuteWriter().Text("/a").ToArray()).ToArray()),
            .. Packet(10, epoch, "server.1=a:1:2:participant;3\nversion=0"u8.ToArray()),
            .. Packet(12, -1, []),
            .. Packet(5, epoch + 5, []),
            .. Packet(8, epoch + 6, Header(epoch + 6, 1).Text("/b").Bytes(null).OpenAcl().Bool(true).Int(4).ToArray()),
        ];
    }

    private static IndependentJuteWriter Header(long zxid, int type) => new IndependentJuteWriter().Long(0x77).Int(1).Long(zxid).Long(1_000).Int(type);

    private static byte[] Packet(int type, long zxid, byte[] data) => new IndependentJuteWriter().Int(type).Long(zxid).Bytes(data).Int(0).ToArray();
}
