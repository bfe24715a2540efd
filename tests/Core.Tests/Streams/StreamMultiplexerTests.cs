using System.Buffers;
using GrainKeeper.Core.Streams;

namespace GrainKeeper.Core.Tests.Streams;

public sealed class StreamMultiplexerTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    [Trait("Tier", "Full")]
    public void Random_faults_never_reorder_messages_or_lose_them_without_notification(int seed)
    {
        const int Streams = 3;
        var random = new Random(seed);
        var pair = new StreamMultiplexerPair();
        var streams = new MessageStream[2, Streams];
        var (sent, received, lostUpTo) = (new int[2, Streams], new int[2, Streams], new int[2, Streams]);
        var (breaks, losses, whole) = (0, 0, 0);
        for (var end = 0; end < 2; end++)
        {
            for (var i = 0; i < Streams; i++)
            {
                Open(end, i);
            }
        }

        pair.Connect();
        for (var step = 0; step < 6_000; step++)
        {
            var (end, i) = (random.Next(2), random.Next(Streams));
            switch (random.Next(200))
            {
                case 0:
                    breaks++;
                    Receive(pair.Break());
                    pair.Connect();
                    break;
                case 1:
                    // The server's replica restarts.
                    pair.Ends[end].Close(streams[end, i]);
                    Lose(end, i);
                    Open(end, i);
                    break;
                case 2:
                    pair.Ends[end].Reset(streams[end, i]);
                    break;
                case < 100:
                    pair.Send(streams[end, i], ++sent[end, i], random.Next(20) == 0 ? random.Next(4, 100_000) : random.Next(4, 300), end);
                    break;
                default:
                    pair.Transfer(end, random.Next(1, 60_000), random.Next(1, 60_000));
                    break;
            }

            Take();
        }

        pair.DeliverAll();
        Take();
        for (var end = 0; end < 2; end++)
        {
            for (var i = 0; i < Streams; i++)
            {
                Assert.True(received[end, i] == sent[end, i] || lostUpTo[end, i] == sent[end, i]);
            }
        }

        Assert.True(breaks > 10 && losses > 50 && whole > 1_000, $"{breaks} breaks, {losses} losses, {whole} messages");

        void Open(int end, int i) => streams[end, i] = pair.Ends[end].Open($"tree{i}", i, (end, i));

        void Lose(int end, int i)
        {
            losses++;
            lostUpTo[end, i] = sent[end, i];
        }

        void Receive(List<MessageStream> lost)
        {
            foreach (var (end, i) in lost.Select(l => ((int, int))l.Owner))
            {
                Lose(end, i);
            }
        }

        void Take()
        {
            foreach (var (stream, message) in pair.Events)
            {
                var (end, i) = ((int, int))stream.Owner;
                if (message is null)
                {
                    Lose(end, i);
                    continue;
                }

                whole++;
                var value = StreamMultiplexerPair.ValueOf(message.Value);
                var expected = received[1 - end, i] + 1;
                Assert.True(value == expected || (value > expected && value - 1 <= lostUpTo[1 - end, i]), $"message {value} arrived instead of {expected}; up to {lostUpTo[1 - end, i]} may be lost");
                received[1 - end, i] = value;
            }

            pair.Events.Clear();
        }
    }

    [Fact]
    public void Large_message_delays_other_streams_by_at_most_one_frame()
    {
        var pair = Connected("large", "small");
        var (large, small) = (pair.Opened[0], pair.Opened[1]);
        pair.Ends.Send(large, 1, 900_000);
        pair.Ends.Transfer(0, about: 1);
        pair.Ends.Send(small, 2);
        pair.Ends.Transfer(0, about: 2 * StreamMultiplexer.MaxFrame);
        Assert.Equal([2], Values(pair.Ends));
        pair.Ends.DeliverAll();
        Assert.Equal([2, 1], Values(pair.Ends));
    }

    [Fact]
    public void Final_message_discards_a_large_backlog_and_follows_a_small_one()
    {
        var pair = Connected("a");
        pair.Ends.Send(pair.Opened[0], 1, 900_000);
        pair.Ends.Transfer(0, about: 1);
        pair.Ends.Send(pair.Opened[0], 2);
        pair.Ends.Send(pair.Opened[0], 3, isFinal: true);
        pair.Ends.Send(pair.Opened[0], 4);
        pair.Ends.DeliverAll();
        Assert.Equal([3, 4], Values(pair.Ends));

        // A small amount of data is delivered together with the final message.
        pair.Ends.Send(pair.Opened[0], 5, StreamMultiplexer.MaxBytesBeforeFinalMessage - 1_000);
        pair.Ends.Send(pair.Opened[0], 6, isFinal: true);
        pair.Ends.DeliverAll();
        Assert.Equal([3, 4, 5, 6], Values(pair.Ends));
    }

    [Fact]
    public void Small_messages_share_a_frame()
    {
        var pair = Connected("a");
        pair.Ends.Frames.Clear();
        for (var i = 0; i < 100; i++)
        {
            pair.Ends.Send(pair.Opened[0], i);
        }

        pair.Ends.DeliverAll();
        Assert.Equal([StreamFrameType.Messages], pair.Ends.Frames);
        Assert.Equal(Enumerable.Range(0, 100), Values(pair.Ends));
    }

    [Fact]
    public void Messages_wait_for_the_connection_and_the_remote_stream_until_a_timeout()
    {
        var pair = new StreamMultiplexerPair();
        var stream = pair.Ends[0].Open("a", 1, "owner");
        var lost = new List<MessageStream>();
        Assert.Null(pair.Ends[0].Expire(pair.Now, lost));
        pair.Send(stream, 1);
        Assert.Equal(pair.Now + 500, pair.Ends[0].Expire(pair.Now + 499, lost));
        pair.Now += 499;
        pair.Connect();
        Assert.Equal(pair.Now + 2_500, pair.Ends[0].Expire(pair.Now + 2_499, lost));
        Assert.Empty(lost);

        // A stream with the same name but another creation number is a different stream.
        var other = pair.Ends[1].Open("a", 2, "other");
        pair.DeliverAll();
        Assert.Empty(pair.Events);
        pair.Ends[1].Close(other);
        pair.Ends[1].Open("a", 1, "end");
        pair.DeliverAll();
        Assert.Equal([1], Values(pair));

        pair.Break();
        pair.Send(stream, 2);
        Assert.Null(pair.Ends[0].Expire(pair.Now + 500, lost));
        Assert.Equal([stream], lost);
        pair.Connect();
        pair.DeliverAll();
        Assert.Equal([1], Values(pair));
    }

    [Fact]
    public void Backlog_overflow_discards_only_the_messages_of_its_own_stream()
    {
        var pair = Connected("slow", "other");
        var (slow, other) = (pair.Opened[0], pair.Opened[1]);
        pair.Ends.Send(other, 1);
        for (var i = 0; i < 5; i++)
        {
            pair.Ends.Send(slow, i, 900_000);
        }

        // In the middle of the first message.
        pair.Ends.Transfer(0, about: 100_000);
        Assert.False(pair.Ends.Ends[0].Send(slow, 5, static (output, _) => output.Write(new byte[900_000]), pair.Ends.Now));
        pair.Ends.Send(slow, 6, 50_000);
        pair.Ends.Send(slow, 7);
        pair.Ends.DeliverAll();
        Assert.Equal([1, 6, 7], Values(pair.Ends));
    }

    [Fact]
    public void Largest_waiting_message_does_not_count_towards_the_limit()
    {
        var end = new StreamMultiplexer(new StreamLimits { MaxWaiting = 100 }, choosesConnection: true);
        var stream = end.Open("a", 1, "a");

        // Each message has a prefix of four bytes. An overflow empties the stream.
        Assert.Equal([true, true, true, false], Send(46, 1_000, 46, 0));
        Assert.Equal([true, true, true, false], Send(46, 46, 46, 0));

        bool[] Send(params int[] sizes) => Array.ConvertAll(
            sizes, size => end.Send(stream, new byte[size], static (output, bytes) => output.Write(bytes), now: 0));
    }

    [Fact]
    public void Late_choice_of_an_earlier_connection_is_ignored()
    {
        var lost = new List<MessageStream>();
        var (chooser, other) = (new StreamMultiplexer(new StreamLimits(), choosesConnection: true), new StreamMultiplexer(new StreamLimits(), choosesConnection: false));
        chooser.AddConnection("first", 1, 0, lost);
        var first = Begin("first");
        chooser.AddConnection("second", 1, 0, lost);
        Assert.Equal("first", chooser.Connection);
        chooser.RemoveConnection("first", 0, lost);
        var second = Begin("second");

        const int Process = 7;
        other.Begin("second", Process, second, 0, lost);
        other.Begin("first", Process, first, 0, lost);
        Assert.Equal("second", other.Connection);

        // Messages over the earlier connection are ignored, too, because their stream number may belong to another stream by now.
        other.Receive("first", StreamFrameType.Messages, new byte[] { 0, 0, 0, 1, 0, 0, 0, 0 }, []);

        // After the peer has restarted, its first choice of a connection overrides all choices that it made before the restart.
        other.Begin("third", Process + 1, first, 0, lost);
        other.Begin("second", Process, second, 0, lost);
        Assert.Equal("third", other.Connection);

        byte[] Begin(string connection)
        {
            var output = new ArrayBufferWriter<byte>();
            chooser.Write(connection, output, 1);
            Assert.Equal((byte)StreamFrameType.Begin, output.WrittenSpan[2]);
            return output.WrittenSpan[3..].ToArray();
        }
    }

    [Fact]
    public void Connection_to_a_newer_peer_process_replaces_the_older_connection()
    {
        var lost = new List<MessageStream>();
        var chooser = new StreamMultiplexer(new StreamLimits(), choosesConnection: true);
        chooser.AddConnection("old", 1, 0, lost);
        chooser.AddConnection("new", 2, 0, lost);
        Assert.Equal("new", chooser.Connection);
        chooser.RemoveConnection("old", 0, lost);
        Assert.Equal("new", chooser.Connection);
        chooser.RemoveConnection("new", 0, lost);
        Assert.Null(chooser.Connection);
    }

    [Fact]
    public void Connection_that_is_chosen_again_delivers_no_messages_of_its_earlier_use()
    {
        var (pair, _) = Connected();
        pair.Ends[0].Open("a", 1, "a");
        var stream = pair.Ends[1].Open("a", 1, "a");
        pair.DeliverAll();
        pair.Send(stream, 1, from: 1);
        pair.Transfer(1, bytes: 0);

        pair.Ends[0].AddConnection("new", 2, pair.Now, []);
        pair.Ends[0].RemoveConnection("new", pair.Now, []);
        pair.DeliverAll();
        pair.Send(stream, 2, from: 1);
        pair.DeliverAll();

        Assert.Equal([2], Values(pair));
    }

    [Fact]
    public void Choice_without_a_number_is_rejected()
    {
        var other = new StreamMultiplexer(new StreamLimits(), choosesConnection: false);
        Assert.Throws<FormatException>(() => other.Begin("connection", 1, new byte[7], 0, []));
        Assert.Null(other.Connection);
    }

    [Theory]
    [InlineData(StreamFrameType.Open, "")]
    [InlineData(StreamFrameType.Open, "00000000")]
    [InlineData(StreamFrameType.Open, "ffffffff 0000000000000001 61")]
    [InlineData(StreamFrameType.Open, "00000002 0000000000000001")]
    [InlineData(StreamFrameType.Open, "00000001 0000000000000001 62")]
    [InlineData(StreamFrameType.Open, "00000002 0000000000000001 61")]
    [InlineData(StreamFrameType.Close, "00000007")]
    [InlineData(StreamFrameType.Messages, "00000002 00000000")]
    [InlineData(StreamFrameType.Messages, "00000001 000000")]
    [InlineData(StreamFrameType.Messages, "00000001 00000002 61")]
    [InlineData(StreamFrameType.Messages, "00000001 ffffffff 61")]
    [InlineData(StreamFrameType.Part, "00000001 00000000 00000002")]
    [InlineData(StreamFrameType.Part, "00000001 00000000 00000001 6161")]
    [InlineData(StreamFrameType.Part, "00000001 00000000 7fffffff 61")]
    [InlineData(StreamFrameType.Part, "00000001 00000001 00000002 61")]
    [InlineData((StreamFrameType)99, "00000001 00")]
    internal void Receive_rejects_malformed_frames(StreamFrameType type, string body)
    {
        var pair = Connected("a");
        var error = Assert.Throws<FormatException>(() => pair.Ends.Ends[0].Receive(pair.Ends, type, Convert.FromHexString(body.Replace(" ", "", StringComparison.Ordinal)), []));
        Assert.NotEmpty(error.Message);
    }

    private static (StreamMultiplexerPair Ends, MessageStream[] Opened) Connected(params string[] names)
    {
        var pair = new StreamMultiplexerPair();
        pair.Connect();
        var opened = Array.ConvertAll(names, n => pair.Ends[0].Open(n, 1, n));
        Array.ForEach(names, n => pair.Ends[1].Open(n, 1, n));
        pair.DeliverAll();
        return (pair, opened);
    }

    private static IEnumerable<int> Values(StreamMultiplexerPair pair) => pair.Events.Select(e => StreamMultiplexerPair.ValueOf(e.Message!.Value));
}
