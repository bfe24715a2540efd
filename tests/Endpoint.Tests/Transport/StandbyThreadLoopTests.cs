using System.Collections.Concurrent;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests that work continues while the disk blocks a thread.</summary>
public sealed class StandbyThreadLoopTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);

    [Fact]
    public void Standby_thread_takes_over_whenever_the_other_thread_blocks()
    {
        using var steps = new BlockingCollection<(int Thread, ManualResetEventSlim Gate)>();
        StandbyThreadLoop standbyThreadLoop = null!;
        standbyThreadLoop = new StandbyThreadLoop("relay test", Job);
        standbyThreadLoop.Start(hasStandby: true);
        var first = Next();
        var second = Next();
        first.Gate.Set();
        var third = Next();
        second.Gate.Set();
        var fourth = Next();
        Assert.NotEqual(first.Thread, second.Thread);
        Assert.Equal((first.Thread, second.Thread), (third.Thread, fourth.Thread));

        void Job()
        {
            while (standbyThreadLoop.RunBlocking(HoldUp))
            {
            }
        }

        void HoldUp()
        {
            var gate = new ManualResetEventSlim();
            steps.Add((Environment.CurrentManagedThreadId, gate));
            gate.Wait();
        }

        (int Thread, ManualResetEventSlim Gate) Next() => steps.TryTake(out var step, Timeout) ? step : throw new TimeoutException("no thread continues");
    }

    [Fact]
    [Trait("Needs", "Linux")]
    public async Task Disk_stall_in_one_client_does_not_delay_other_clients()
    {
        await using var writer = await ConnectionWithPeer.OpenAsync(ReceiveMode.Inline);
        await using var reader = await ConnectionWithPeer.OpenAsync(ReceiveMode.Inline);
        using var stalls = new SemaphoreSlim(0);
        using var release = new ManualResetEventSlim();
        var writing = WriteAsync();
        while (!writing.IsCompleted)
        {
            // The thread writes to the disk itself only when there is little traffic, so not every attempt blocks it.
            await writer.Peer.SendAsync(new byte[1], writer.Timeout);
            await Task.WhenAny(writing, Task.Delay(20));
        }

        Assert.True(await stalls.WaitAsync(Timeout));
        var reading = reader.Connection.Transport.Input.ReadAsync(reader.Timeout);
        await reader.Peer.SendAsync(new byte[2], reader.Timeout);
        Assert.Equal(2, (await reading).Buffer.Length);
        release.Set();

        async Task WriteAsync()
        {
            var input = writer.Connection.Transport.Input;
            var deferred = false;
            while (!deferred)
            {
                var read = await input.ReadAsync(writer.Timeout).ConfigureAwait(false);
                input.AdvanceTo(read.Buffer.End);
                deferred = DeferredWork.TryDefer(Stall);
            }
        }

        void Stall()
        {
            stalls.Release();
            release.Wait();
        }
    }
}
