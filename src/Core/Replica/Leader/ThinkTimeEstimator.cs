using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Estimates whether clients write again as soon as they get a reply, or pause first. It samples one request at a time, and checks whether the same
/// session writes again within <see cref="ShortThinkTime"/> after the reply. If the sampled request opens a session, any later request that opens a
/// session counts as the next write. The reason is that a program that opens many sessions keeps a limited number of these requests pending, so a reply
/// triggers its next request.
/// </summary>
internal sealed class ThinkTimeEstimator
{
    /// <summary>The maximum time in ms between a reply and the next write of a client that does not pause.</summary>
    public const int ShortThinkTime = 5;

    /// <summary>The minimum share of clients that write again without a pause, for <see cref="IsThinkTimeShort"/>. <see cref="Scale"/> stands for all clients.</summary>
    private const int MinShortShare = Scale * 3 / 4;

    private const int Scale = 1 << 14;

    /// <summary>The length of the moving average: a new sample has the weight 1 / AverageLength.</summary>
    private const int AverageLength = 16;

    private long _session;
    private bool _opens;
    private Zxid? _round;
    private long _answered;
    private bool _isAnswered;
    private int _shortShare = Scale;

    /// <summary>Whether most clients write again soon. This is assumed at first.</summary>
    public bool IsThinkTimeShort => _shortShare >= MinShortShare;

    /// <summary>A request has arrived.</summary>
    /// <param name="session">Its session; 0 for the server's own.</param>
    /// <param name="opens">Whether it opens that session.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Arrived(long session, bool opens, long now)
    {
        if (session == 0)
        {
            return;
        }

        CheckTimeout(now);
        if (_session == 0)
        {
            _session = session;
            _opens = opens;
        }
        else if (_isAnswered && (session == _session || (opens && _opens)))
        {
            AddSample(true);
        }
    }

    /// <summary>A round of proposals has begun.</summary>
    /// <param name="last">The last proposal of the round.</param>
    public void RoundBegan(Zxid last)
    {
        if (_session != 0)
        {
            _round ??= last;
        }
    }

    /// <summary>A round is committed.</summary>
    /// <param name="last">The last proposal of the round.</param>
    /// <param name="now">Monotonic ms.</param>
    public void RoundEnded(Zxid last, long now)
    {
        CheckTimeout(now);
        if (!_isAnswered && _round is { } round && round <= last)
        {
            _isAnswered = true;
            _answered = now;
        }
    }

    private void CheckTimeout(long now)
    {
        if (_isAnswered && now - _answered > ShortThinkTime)
        {
            AddSample(false);
        }
    }

    private void AddSample(bool isShort)
    {
        _shortShare += ((isShort ? Scale : 0) - _shortShare) / AverageLength;
        _session = 0;
        _round = null;
        _isAnswered = false;
    }
}
