using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Inspection;

/// <summary>Samples one kind of the clients' operations during the last minute, in fixed memory.</summary>
/// <remarks>
/// Each period keeps a bottom-k sample. An operation has a random key, which is exponentially distributed and smaller
/// for large operations, and is kept if the key is below a threshold. A full period lowers its threshold to the median
/// key. So few operations are counted exactly, and estimates of many are unbiased. An operation that is not kept costs
/// a subtraction, because the distance to the next kept one is drawn in advance.
/// </remarks>
/// <param name="seed">Seeds the keys.</param>
internal sealed class TrafficSampler(int seed)
{
    public const int PeriodLength = 10_000;
    public const int Periods = 7;
    public const int Capacity = 512;

    /// <summary>A path of this length may have been cut.</summary>
    public const int MaxPath = 200;

    /// <summary>What an operation weighs in addition to its bytes.</summary>
    private const int BaseWeight = 512;

    private readonly Period?[] _periods = new Period?[Periods];
    private readonly Random _random = new(seed);
    private long _number;
    private long _distance;

    /// <summary>Returns the path of a request, or of the first operation of a multi; empty without one.</summary>
    public static ReadOnlySpan<byte> PathOf(OpCode type, ReadOnlySpan<byte> body)
    {
        body = type is OpCode.Multi or OpCode.MultiRead ? body[Math.Min(MultiHeader.Size, body.Length)..] : body;
        return type is not (OpCode.SetWatches or OpCode.SetWatches2 or OpCode.ResumeWatches)
            && body is [_, _, _, _, (byte)'/', ..] && BinaryPrimitives.ReadUInt32BigEndian(body) is var length
            && length <= body.Length - sizeof(int) ? body.Slice(sizeof(int), (int)length) : default;
    }

    /// <summary>Begins the period with this number, and frees those that are too old.</summary>
    public void Begin(long number)
    {
        (_number, _distance) = (number, 0);
        for (var i = 0; i < Periods; i++)
        {
            _periods[i] = _periods[i]?.Number >= number - Periods ? _periods[i] : null;
        }
    }

    /// <summary>Counts an operation, and returns whether it must be passed to <see cref="Add"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool Selects(int bytes) => (_distance -= BaseWeight + (long)bytes) < 0;

    public void Add(SessionClient client, ReadOnlySpan<byte> path, int bytes)
    {
        var period = _periods[(ulong)_number % Periods] ??= new Period { Number = _number };
        if (period.Number != _number)
        {
            (period.Number, period.Count, period.Threshold) = (_number, 0, double.PositiveInfinity);
        }

        if (period.Count == period.Samples.Length)
        {
            Array.Resize(ref period.Samples, Math.Max(8, 2 * period.Count));
        }

        ref var sample = ref period.Samples[period.Count++];
        sample.Length = Math.Min(path.Length, MaxPath);
        sample.Path = sample.Path?.Length >= sample.Length ? sample.Path : new byte[sample.Length | 31];
        path[..sample.Length].CopyTo(sample.Path);
        (sample.Client, sample.Bytes) = (client, bytes);
        sample.Key = -Math.Log(1 - (_random.NextDouble() * period.ChanceOf(bytes))) / (BaseWeight + (double)bytes);
        if (period.Count == Capacity)
        {
            period.Samples.AsSpan().Sort(static (a, b) => a.Key.CompareTo(b.Key));
            (period.Count, period.Threshold) = (Capacity / 2, period.Samples[Capacity / 2].Key);
        }

        _distance = (long)(-Math.Log(1 - _random.NextDouble()) / period.Threshold);
    }

    /// <summary>Copies the samples of a period, each with the number of operations that it stands for.</summary>
    public List<(SessionClient Client, byte[] Path, int Bytes, double Count)> Read(long number) =>
        _periods[(ulong)number % Periods] is { } period && period.Number == number
            ? [.. period.Samples.Take(period.Count)
                .Select(s => (s.Client, s.Path[..s.Length], s.Bytes, 1 / period.ChanceOf(s.Bytes)))]
            : [];

    private struct Sample
    {
        public SessionClient Client;
        public byte[] Path;
        public int Length;
        public int Bytes;
        public double Key;
    }

    private sealed class Period
    {
        public Sample[] Samples = [];
        public int Count;
        public long Number;
        public double Threshold = double.PositiveInfinity;

        public double ChanceOf(int bytes) => 1 - Math.Exp(-(BaseWeight + (double)bytes) * Threshold);
    }
}

/// <summary>The samplers of one replica. Each kind has its own, so that many reads do not hide few writes.</summary>
internal sealed class TrafficSamplers
{
    private long _periodEnd = long.MinValue;

    public TrafficSampler Reads { get; } = new(1);

    public TrafficSampler Writes { get; } = new(2);

    public TrafficSampler Events { get; } = new(3);

    /// <summary>Sets the monotonic time in ms.</summary>
    public void Advance(long now)
    {
        if (now >= _periodEnd)
        {
            var number = now / TrafficSampler.PeriodLength;
            _periodEnd = (number + 1) * TrafficSampler.PeriodLength;
            Reads.Begin(number);
            Writes.Begin(number);
            Events.Begin(number);
        }
    }
}
