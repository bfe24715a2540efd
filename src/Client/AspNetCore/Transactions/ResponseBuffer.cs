using GrainKeeper.Client.Scheduling;
using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Client.Transactions;

/// <summary>Holds the body of a response until its branch is prepared. Like a real body, it never closes.</summary>
internal sealed class ResponseBuffer : MemoryStream
{
    private const int MaxMebibytes = 16;
    private bool _hasOverflowed;

    // In a subclass, all other methods that write call these two.
    public override void Write(byte[] buffer, int offset, int count)
    {
        Reserve(count);
        base.Write(buffer, offset, count);
    }

    public override void WriteByte(byte value)
    {
        Reserve(1);
        base.WriteByte(value);
    }

    public override void Close()
    {
    }

    /// <summary>Throws if a write has exceeded the limit, even if the endpoint has caught that.</summary>
    public void RequireComplete()
    {
        if (_hasOverflowed)
        {
            throw new InvalidOperationException(
                $"the response of an endpoint in a transaction is buffered, and has more than {MaxMebibytes} MiB: "
                + "return less, or request it outside of the transaction");
        }
    }

    public async Task SendAsync(HttpResponse response)
    {
        if (Length > 0)
        {
            await response.Body.WriteAsync(GetBuffer().AsMemory(0, (int)Length)).OnPool();
        }
    }

    private void Reserve(int count)
    {
        _hasOverflowed |= Position + count > MaxMebibytes << 20;
        RequireComplete();
    }
}
